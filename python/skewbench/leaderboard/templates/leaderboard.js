// Draws the interactive leaderboard with Chart.js. leaderboard/page.py describes the grid that this interpolates.
"use strict";

const element = (id) => document.getElementById(id);
const DATA = JSON.parse(element("data").textContent);
const INVERSE_BANDWIDTHS = DATA.bandwidths.map((bandwidth) => 1 / bandwidth);
const MAP_CELL = Number(element("latency").step); // in decades
const CLEAR_LEAD = 1.05; // the map is pale where the runner-up's time is within this factor

const TIME_UNITS = { µs: 1e-6, ms: 1e-3, s: 1, min: 60, h: 3600, days: 86400 };
const BANDWIDTH_UNITS = { "Mbit/s": 1e6, "Gbit/s": 1e9 };
const BYTE_UNITS = { B: 1, kB: 1e3, MB: 1e6, GB: 1e9 };

/** Returns the interval of a monotonic axis that holds `value`, and the weight of its second end. */
function locate(axis, value) {
  for (let index = 0; ; index++) {
    const weight = (value - axis[index]) / (axis[index + 1] - axis[index]);
    if (weight <= 1 || index === axis.length - 2) return { index, weight };
  }
}

/** Returns an entry's seconds to the target, interpolated linearly in latency and 1 / bandwidth. A miss is infinite. */
function secondsToTarget(entry, { latency, bandwidth, size, step }) {
  if (!entry.grid) return Infinity;
  const row = locate(DATA.latencies, latency / step);
  const column = locate(INVERSE_BANDWIDTHS, size / (bandwidth * step));
  const corner = (down, right) => entry.grid[(row.index + down) * DATA.bandwidths.length + column.index + right];
  // The best setting and all-reduce algorithm change roughly along lines of constant latency * bandwidth.
  // So each cell is split into two triangles along that diagonal.
  const u = row.weight;
  const v = column.weight;
  if (u + v <= 1) return step * ((1 - u - v) * corner(0, 0) + u * corner(1, 0) + v * corner(0, 1));
  return step * ((u + v - 1) * corner(1, 1) + (1 - v) * corner(1, 0) + (1 - u) * corner(0, 1));
}

/** Returns the name and seconds of each entry, fastest first. */
function rank(entries, position) {
  const rows = entries.map((entry) => ({ name: entry.name, seconds: secondsToTarget(entry, position) }));
  return rows.sort((a, b) => a.seconds - b.seconds);
}

const threeDigits = (value) => Number(value.toPrecision(3));
const timeText = (seconds) => (Number.isFinite(seconds) ? withUnit(seconds, TIME_UNITS) : "missed");
const isUsers = (name) => !DATA.baselines.includes(name);
const displayName = (name) => (isUsers(name) ? `★ ${name}` : name);
const shorten = (text) => (text.length > 22 ? `${text.slice(0, 12)}…${text.slice(-9)}` : text);
const themeColour = (name) => getComputedStyle(document.body).getPropertyValue(`--${name}`).trim();
const sliderRange = (id) => ({ min: Number(element(id).min), max: Number(element(id).max) });

function withUnit(value, units) {
  const names = Object.keys(units);
  const unit = names.findLast((name) => threeDigits(value / units[name]) >= 1) ?? names[0];
  return `${threeDigits(value / units[unit])} ${unit}`;
}

/** Returns the colour of an entry's algorithm, hatched if an earlier entry has the same one. */
function fill(name, isPale = false) {
  let { colour, variant } = DATA.styles[name];
  if (isPale) colour = Chart.helpers.color(colour).mix(Chart.helpers.color("white"), 0.55).hexString();
  if (variant === 0) return colour;
  const tile = Object.assign(document.createElement("canvas"), { width: 7, height: 7 });
  const context = tile.getContext("2d");
  context.fillStyle = colour;
  context.fillRect(0, 0, tile.width, tile.height);
  context.fillStyle = "#fff9";
  context.fillRect(0, 0, 2, tile.height);
  const pattern = context.createPattern(tile, "repeat");
  pattern.setTransform(new DOMMatrix().rotate(45 * variant));
  return pattern;
}

function createRanking() {
  const categories = { type: "category", offset: true, grid: { display: false, drawBorder: false } };
  const gridColour = ({ tick }) => themeColour(tick?.value === 1 ? "quiet" : "line");
  const allowLongNames = (scale) => {
    scale.maxWidth = scale.chart.width / 2; // the default clips them on a phone
  };
  new Chart("ranking", {
    type: "bar",
    options: {
      indexAxis: "y",
      scales: {
        x: {
          title: { display: true },
          grid: { color: gridColour },
          ticks: { maxRotation: 0, maxTicksLimit: 6, callback: (value) => `${threeDigits(value)}×` },
        },
        y: { ...categories, ticks: { autoSkip: false }, beforeFit: allowLongNames },
        times: { ...categories, axis: "y", position: "right", ticks: { autoSkip: false } },
      },
      plugins: { legend: { display: false }, tooltip: { callbacks: { label: ({ raw }) => `${threeDigits(raw)}×` } } },
    },
  });
}

/** The map's coordinates are the sliders' values, which are powers of ten. */
function createMap() {
  const axis = (id, units) => ({
    ...sliderRange(id),
    type: "linear",
    offset: false,
    grid: { offset: false, drawOnChartArea: false },
    ticks: { stepSize: 1, callback: (exponent) => withUnit(10 ** exponent, units) },
  });
  new Chart("map", {
    type: "bar",
    options: {
      indexAxis: "y",
      datasets: { bar: { grouped: false, barPercentage: 1, categoryPercentage: 1, inflateAmount: 0.6, order: 1 } },
      scales: {
        x: { ...axis("latency", TIME_UNITS), title: { display: true, text: "latency, one way" } },
        y: axis("bandwidth", BANDWIDTH_UNITS),
      },
      events: ["mousemove", "mouseout", "click"],
      hover: { mode: null },
      plugins: {
        legend: { position: "bottom", onClick: null, labels: { boxWidth: 13, filter: (item) => item.datasetIndex > 0 } },
        tooltip: { callbacks: { title: () => "", label: ({ dataset }) => dataset.label } },
      },
    },
  });
}

function moveToClick({ offsetX, offsetY }) {
  const chart = Chart.getChart("map");
  if (!chart.isPointInArea({ x: offsetX, y: offsetY })) return;
  element("latency").value = chart.scales.x.getValueForPixel(offsetX);
  element("bandwidth").value = chart.scales.y.getValueForPixel(offsetY);
  update();
}

function showSliders(workload, position) {
  const stepSeconds = position.step * workload.batch * workload.sampleSeconds;
  const texts = {
    latency: timeText(position.latency),
    bandwidth: withUnit(position.bandwidth, BANDWIDTH_UNITS),
    size: withUnit(position.size * workload.modelBytes, BYTE_UNITS),
    step: `${timeText(stepSeconds)}, batch ${workload.batch}`,
  };
  for (const [id, text] of Object.entries(texts)) {
    element(`${id}-value`).textContent = text;
    element(id).setAttribute("aria-valuetext", text);
  }
}

function showFinding(workload, winner, baseline) {
  const hasWinner = Number.isFinite(winner.seconds);
  let finding = `reaches ${workload.target}`;
  if (hasWinner) finding += ` first, in ${timeText(winner.seconds)}`;
  if (winner !== baseline) finding += `: ${threeDigits(baseline.seconds / winner.seconds)}× as fast as ${baseline.name}`;
  element("winner").textContent = hasWinner ? displayName(winner.name) : "No entry";
  element("finding").textContent = `${finding}.`;
}

function showRanking(rows, baseline) {
  const chart = Chart.getChart("ranking");
  const speedUps = rows.map((row) => baseline.seconds / row.seconds);
  chart.data.labels = rows.map((row) => shorten(displayName(row.name)));
  chart.data.datasets = [{ data: speedUps, backgroundColor: rows.map((row) => fill(row.name)), maxBarThickness: 32 }];
  chart.options.scales.times.labels = rows.map((row) => timeText(row.seconds));
  chart.options.scales.x.title.text = `speed-up over ${baseline.name}`;
  chart.update();

  const list = element("ranking-text"); // for screen readers
  list.replaceChildren();
  for (const row of rows) {
    list.appendChild(document.createElement("li")).textContent = `${displayName(row.name)}: ${timeText(row.seconds)}`;
  }
}

function sliderValues(id) {
  const { min, max } = sliderRange(id);
  return Array.from({ length: Math.round((max - min) / MAP_CELL) + 1 }, (_, index) => min + index * MAP_CELL);
}

/** Returns each entry's region of the map as horizontal bars, by name. Adjacent cells share a bar. */
function winningRegions(entries, position) {
  const regions = new Map(entries.map((entry) => [entry.name, []]));
  for (const y of sliderValues("bandwidth")) {
    let previous = null;
    for (const x of sliderValues("latency")) {
      const [winner, runnerUp] = rank(entries, { ...position, latency: 10 ** x, bandwidth: 10 ** y });
      if (!Number.isFinite(winner.seconds)) continue;
      const bars = regions.get(winner.name);
      const isClose = runnerUp?.seconds < CLEAR_LEAD * winner.seconds;
      const extendsBar = winner.name === previous && isClose === bars.at(-1).isClose;
      const left = extendsBar ? bars.pop().x[0] : x - MAP_CELL / 2;
      bars.push({ x: [left, x + MAP_CELL / 2], y, isClose });
      previous = winner.name;
    }
  }
  return regions;
}

function showMap(entries, position) {
  const marker = {
    type: "line",
    label: "your network",
    data: [{ x: Math.log10(position.latency), y: Math.log10(position.bandwidth) }],
    pointRadius: 7,
    pointBorderWidth: 3,
    backgroundColor: "white",
    borderColor: "black",
    clip: false,
  };
  const chart = Chart.getChart("map");
  chart.data.datasets = [marker];
  for (const [name, bars] of winningRegions(entries, position)) {
    if (bars.length === 0) continue;
    bars.sort((a, b) => a.isClose - b.isClose); // the legend shows the first bar's colour
    const solid = fill(name);
    const pale = fill(name, true);
    const backgroundColor = ({ raw }) => (raw?.isClose ? pale : solid);
    chart.data.datasets.push({ label: displayName(name), data: bars, backgroundColor });
  }
  chart.update();
}

function update() {
  const workload = DATA.workloads[element("workload").value];
  const division = element("division").value;
  const entries = workload.entries.filter((entry) => division === "open" || entry.division === division);
  const position = {};
  for (const slider of document.querySelectorAll("input")) position[slider.id] = 10 ** slider.valueAsNumber;
  const rows = rank(entries, position);
  const baseline = rows.find((row) => row.name === DATA.reference && Number.isFinite(row.seconds)) ?? rows[0];
  showSliders(workload, position);
  showFinding(workload, rows[0], baseline);
  showRanking(rows, baseline);
  showMap(entries, position);
}

/** Creates both charts in the colours of the current light or dark theme. */
function createCharts() {
  for (const id of ["ranking", "map"]) Chart.getChart(id)?.destroy();
  Chart.defaults.set({
    animation: false,
    maintainAspectRatio: false,
    color: themeColour("ink"),
    borderColor: themeColour("line"),
    font: { family: "system-ui, sans-serif", size: 12 },
  });
  createRanking();
  createMap();
  update();
}

for (const [name, workload] of Object.entries(DATA.workloads)) {
  element("workload").add(new Option(`${name}: ${workload.description}`, name));
  for (const entry of workload.entries) {
    entry.grid = entry.levels?.map((level) => 10 ** (level / DATA.levelsPerDecade));
    if (isUsers(entry.name) && entry.division === "open") element("division").value = "open";
  }
}
createCharts();
document.querySelector("form").addEventListener("input", update);
element("map").addEventListener("click", moveToClick);
matchMedia("(prefers-color-scheme: dark)").addEventListener("change", createCharts);
