"""Builds the documentation site, and tests it in headless Chromium."""

import re
import subprocess
from urllib.parse import unquote, urlsplit

import pytest

import skewbench
from skewbench import Error
from skewbench.cli import COMMANDS
from skewbench.paths import ROOT, program
from tests.fixture import write_file
from tools.website.build import build_site

pytest.importorskip("myst_parser", reason="Sphinx is missing; `make site-tools` installs it")
pytestmark = pytest.mark.git

SAMPLES = ["samples/leaderboard.html", "samples/training/report.html", "samples/communication/report.html"]


@pytest.fixture(scope="module")
def site(tmp_path_factory):
    """Builds the site without the packages of `make python`, as in a fresh clone."""
    folder, stubs = tmp_path_factory.mktemp("site"), tmp_path_factory.mktemp("stubs")
    for package in ("cloudpickle", "pandas", "torch"):
        write_file(stubs / f"{package}.py", f"raise ModuleNotFoundError('{package}')")
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("PYTHONPATH", str(stubs), prepend=":")
        build_site(ROOT, folder)
    return folder


def build_small_site(folder, pages):
    subprocess.run(["git", "init", "-q", folder], check=True)
    index = "# Index\n\n## Guides\n\n- [The guide](guide.md)\n"
    for name, text in {"README.md": "# Home\n", "docs/index.md": index, **pages}.items():
        write_file(folder / name, text)
    build_site(folder, folder / "site")
    return folder / "site"


def test_broken_links_and_unlisted_pages_fail_the_build(tmp_path):
    targets = ["lost.md", "../lost.cc", "../lost/", "index.md#lost-there", "#lost-here", "index.md#guides"]
    guide = "# Guide\n\n![figure](lost.svg)\n\n" + "\n\n".join(f"[link]({target})" for target in targets)
    with pytest.raises(Error) as error:
        build_small_site(tmp_path, {"docs/guide.md": guide, "unlisted.md": "# Unlisted\n"})
    assert set(re.findall(r"docs/guide.md:(\d+)", str(error.value))) == {"3", "5", "7", "9", "11", "13"}
    assert re.search("unlisted.md.*docs/index.md", str(error.value))


def test_navigation_formulas_and_source_links(tmp_path, browser_page):
    guide = "# Guide\n\n$x_i$ is in [the code](../comm/).\n\n```math\n\\frac{a}{b}\n```\n"
    site = build_small_site(tmp_path, {"docs/guide.md": guide, "comm/ring.cc": "int ring;\n"})
    browser_page.goto((site / "index.html").as_uri())
    browser_page.locator(".sidebar-tree").get_by_text("The guide").click()
    browser_page.wait_for_url("**/guide.html")
    numerator, denominator = (browser_page.locator("mfrac").get_by_text(name).bounding_box() for name in "ab")
    assert numerator["y"] + numerator["height"] < denominator["y"]
    assert browser_page.locator("math msub").count() == 1
    browser_page.get_by_text("the code").click()
    browser_page.get_by_text("ring.cc").click()
    browser_page.wait_for_url("**/ring.cc.html")
    assert browser_page.locator("pre").inner_text().strip() == "int ring;"


def test_every_link_and_resource_of_the_html_exists(site):
    """Also covers raw HTML and the sample pages, which Sphinx does not check. Only <a> may name another host."""
    targets = set()
    for page in site.rglob("*.html"):
        html = re.sub(r"(?s)(<script[^>]*>).*?</script>", r"\1", page.read_text(encoding="utf-8"))
        for tag, url in re.findall(r'<(\w+)\b[^<>]*? (?:href|src|srcset)="(?!data:)([^"#?]+)', html):
            if not (tag == "a" and re.match(r"\w+:", url)):
                targets.add(page.parent / unquote(url))
    assert {site / "docs/.." / sample for sample in SAMPLES} <= targets
    assert [target for target in targets if not target.is_file()] == []


def test_the_references_follow_the_code(site):
    def text(name):
        return re.sub("<[^>]*>", "", (site / f"docs/reference/{name}.html").read_text(encoding="utf-8"))

    for command in ([program("train"), "--help-all"], [program("partition"), "--help"]):
        options = re.findall(r"--[\w-]+", subprocess.check_output(command, text=True))
        assert set(options) <= set(re.findall(r"--[\w-]+", text("cli")))
    assert set(COMMANDS) <= set(re.findall(r"Usage: skewbench (\w+)", text("cli")))
    assert set(skewbench.__all__) <= set(re.findall(r"skewbench\.(\w+)", text("python")))
    assert "Worker.state()" in text("python")
    assert "outer_momentum" in text("algorithms")


def test_search_finds_a_page(site, browser_page):
    """Uses HTTP, because the browser cannot fetch the results' excerpts from file: URLs."""
    browser_page.route("**", lambda route: route.fulfill(path=f"{site}{urlsplit(route.request.url).path}"))
    browser_page.goto("http://127.0.0.1:8000/index.html")
    browser_page.get_by_placeholder("Search").fill("slurm")
    browser_page.keyboard.press("Enter")
    browser_page.locator("ul.search a[href^='docs/slurm.html']").first.click()
    browser_page.wait_for_url("**/docs/slurm.html*")


@pytest.mark.parametrize("path", ["index.html", "docs/tutorial.html", "docs/reference/python.html", *SAMPLES])
def test_a_page_fits_a_phone_and_loads_nothing_from_other_hosts(site, browser_page, path):
    browser_page.set_viewport_size({"width": 390, "height": 800})
    browser_page.goto((site / path).as_uri())
    assert browser_page.evaluate("document.documentElement.scrollWidth") <= 390


def test_a_phone_shows_the_results_on_skewed_data(site, browser_page):
    browser_page.set_viewport_size({"width": 390, "height": 800})
    browser_page.goto((site / "index.html").as_uri())
    column = browser_page.locator("th", has_text="sorted by label").bounding_box()
    assert column["x"] + column["width"] <= 390
