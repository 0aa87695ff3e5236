#include <fmt/ranges.h>

#include <algorithm>
#include <charconv>
#include <cmath>
#include <map>
#include <optional>
#include <sstream>
#include <string_view>

#include "base/error.h"
#include "base/table_file.h"
#include "base/text_file.h"
#include "comm/topology/families.h"

namespace skewbench::topology {

namespace {

constexpr std::string_view kBlank = " \t";
constexpr double kWeightTolerance = 1e-9;  // for the sum of a row or a column

std::string_view trimmed(std::string_view text) {
  const size_t first = text.find_first_not_of(kBlank);
  if (first == std::string_view::npos) return text.substr(text.size());  // empty, but still points into the line
  return text.substr(first, text.find_last_not_of(kBlank) - first + 1);
}

/// Returns the cells of a line, separated by commas. A weight is at most 1, so a comma in it is a decimal one.
std::string plain_edge_line(std::string_view line) {
  Cells cells = split_line(line);
  if (cells.size() == 3) std::ranges::replace(cells[2], ',', '.');
  const bool has_comma = std::ranges::any_of(cells, [](const std::string& cell) { return cell.contains(','); });
  return has_comma ? std::string(line) : fmt::format("{}", fmt::join(cells, ","));
}

/// Removes a whole number from the front of `text`. NumPy's savetxt writes 3 as 3.0e+00.
std::optional<int> take_worker_id(std::string_view& text) {
  double id = 0;
  const auto [end, error] = std::from_chars(text.data(), text.data() + text.size(), id);
  if (error != std::errc() || id != std::floor(id) || std::fabs(id) > 1e9) return {};
  text.remove_prefix(static_cast<size_t>(end - text.data()));
  return static_cast<int>(id);
}

/// Removes blanks and at most one comma from the front of `text`. Returns whether there were any.
bool take_separator(std::string_view& text) {
  const size_t before = text.size();
  text = trimmed(text);
  if (text.starts_with(',')) text = trimmed(text.substr(1));
  return text.size() < before;
}

struct WeightedEdge {
  Edge edge;
  double weight = 0;
};

/// Two ids, and a weight if the file has weights. Otherwise the empty attributes of NetworkX, "{}", may follow.
std::optional<WeightedEdge> parse_edge(std::string_view text, bool is_weighted) {
  const std::optional<int> from = take_worker_id(text);
  if (!from || !take_separator(text)) return {};
  const std::optional<int> to = take_worker_id(text);
  if (!to) return {};
  WeightedEdge parsed{{*from, *to}};
  if (text.empty() && !is_weighted) return parsed;
  if (!take_separator(text)) return {};
  if (!is_weighted) return text == "{}" ? std::optional(parsed) : std::nullopt;
  const auto [end, error] = std::from_chars(text.data(), text.data() + text.size(), parsed.weight);
  if (error != std::errc() || end != text.data() + text.size()) return {};
  return parsed;
}

const char* hint_for_line(std::string_view text, bool is_weighted) {
  if (text.ends_with('}') && !text.ends_with("{}"))
    return "; edge attributes are not supported (NetworkX omits them with data=False)";
  if (!is_weighted && parse_edge(text, /*is_weighted=*/true))
    return "; a file with mixing weights begins with the line 'weighted'";
  return "";
}

/// Returns advice to append to an error, for a file that another program may have written.
std::string conversion_hint(const std::string& path, bool is_weighted) {
  return is_weighted ? "" : fmt::format("; try `skewbench convert topology {}`", path);
}

std::string read_edge_list_text(const std::string& path) {
  REQUIRE(!path.ends_with(".gz"), "edge list '{}' is compressed{}", path, conversion_hint(path, /*is_weighted=*/false));
  return read_text_file(path, "the edge list");
}

/// An undirected file lists all edges once, or all in both directions. A mixture may mean a directed graph.
void require_undirected(const std::map<Edge, int>& line_by_edge, const std::string& path) {
  std::size_t with_reverse = 0;
  for (const auto& [edge, line] : line_by_edge) with_reverse += line_by_edge.count({edge.to, edge.from});
  REQUIRE(with_reverse == 0 || with_reverse == line_by_edge.size(),
          "edge list '{0}' has {1} of its {2} edges in both directions; run `skewbench convert topology {0} "
          "--undirected`, or use --directed there",
          path, with_reverse / 2, line_by_edge.size() - with_reverse / 2);
}

/// Builds the mixing matrix from the edge weights, with self-weights that make each row sum to 1.
/// Throws unless the result is doubly stochastic.
MixingMatrix with_self_weights(const Graph& graph, const std::map<Edge, double>& weight_by_edge,
                               const std::string& path) {
  MixingMatrix matrix;
  for (int i = 0; i < graph.workers(); ++i) {
    MixingRow& row = matrix.rows.emplace_back();
    double received = 0, sent = 0;
    for (const int from : graph.in(i)) {
      row.worker.push_back(from);
      row.weight.push_back(weight_by_edge.at({from, i}));
      received += row.weight.back();
    }
    for (const int to : graph.out(i)) sent += weight_by_edge.at({i, to});
    REQUIRE(received <= 1 + kWeightTolerance,
            "edge list '{}': the weights of the edges to worker {} sum to {:.12g}, which is more than 1", path, i,
            received);
    REQUIRE(std::fabs(received - sent) <= kWeightTolerance,
            "edge list '{}' is not doubly stochastic: the weights of the edges to worker {} sum to {:.12g}, and of "
            "those from it to {:.12g}",
            path, i, received, sent);
    const auto place = std::ranges::lower_bound(row.worker, i) - row.worker.begin();
    row.worker.insert(row.worker.begin() + place, i);
    row.weight.insert(row.weight.begin() + place, std::max(0.0, 1 - received));
  }
  return matrix;
}

}  // namespace

std::optional<int> workers_in_edge_list(const std::string& path) {
  std::istringstream file(read_edge_list_text(path));
  std::optional<int> workers;
  for (std::string line; std::getline(file, line);) {
    const std::string text = plain_edge_line(line);
    for (const bool is_weighted : {false, true}) {
      const std::optional<WeightedEdge> parsed = parse_edge(text, is_weighted);
      if (parsed) workers = std::max({workers.value_or(1), parsed->edge.from + 1, parsed->edge.to + 1});
    }
  }
  return workers;
}

EdgeList read_edge_list(const std::string& path, int workers) {
  std::istringstream file(read_edge_list_text(path));
  bool is_directed = false, is_weighted = false;
  std::map<Edge, int> line_by_edge;  // an undirected edge with a weight is kept as (smaller, larger)
  std::map<Edge, double> weight_by_edge;
  int highest = -1, number = 0;
  for (std::string line; std::getline(file, line);) {
    ++number;
    const std::string text = plain_edge_line(line);
    if (text.empty()) continue;
    if (line_by_edge.empty() && (text == "directed" || text == "weighted")) {
      if (text == "directed")
        is_directed = true;
      else
        is_weighted = true;
      continue;
    }
    const std::optional<WeightedEdge> parsed = parse_edge(text, is_weighted);
    REQUIRE(parsed, "edge list '{}', line {}: expected two worker ids{}, not '{}'{}{}", path, number,
            is_weighted ? " and a weight" : "", escaped_line(trimmed(line)), hint_for_line(text, is_weighted),
            conversion_hint(path, is_weighted));
    auto [edge, weight] = *parsed;
    for (const int id : {edge.from, edge.to}) {
      REQUIRE(id >= 0 && id < workers, "edge list '{}', line {}: worker {} is not in 0..{}{}", path, number, id,
              workers - 1, conversion_hint(path, is_weighted));
    }
    REQUIRE(edge.from != edge.to, "edge list '{}', line {}: worker {} cannot be its own neighbour{}", path, number,
            edge.from, is_weighted ? "; self-weights are implicit" : conversion_hint(path, is_weighted));
    REQUIRE(!is_weighted || (weight > 0 && weight <= 1),
            "edge list '{}', line {}: a weight must be above 0 and at most 1, not {}", path, number, weight);
    highest = std::max({highest, edge.from, edge.to});
    if (is_weighted && !is_directed && edge.from > edge.to) std::swap(edge.from, edge.to);
    const auto [first, is_added] = line_by_edge.emplace(edge, number);
    REQUIRE(is_added, "edge list '{}', line {}: '{}' duplicates line {}{}", path, number, text, first->second,
            conversion_hint(path, is_weighted));
    if (is_weighted) weight_by_edge[edge] = weight;
    if (is_weighted && !is_directed) weight_by_edge[{edge.to, edge.from}] = weight;
  }

  if (!is_directed) require_undirected(line_by_edge, path);
  std::vector<Edge> edges;
  for (const auto& [edge, line] : line_by_edge) {
    edges.push_back(edge);
    const Edge reverse{edge.to, edge.from};
    if (!is_directed && !line_by_edge.contains(reverse)) edges.push_back(reverse);
  }
  EdgeList list{Graph(workers, std::move(edges))};
  REQUIRE(list.graph.is_connected(), "edge list '{}' does not connect all of {} workers (the highest id in it is {}){}",
          path, workers, highest, highest + 1 == workers ? conversion_hint(path, is_weighted) : "");
  if (is_weighted) list.weights.push_back(with_self_weights(list.graph, weight_by_edge, path));
  return list;
}

}  // namespace skewbench::topology
