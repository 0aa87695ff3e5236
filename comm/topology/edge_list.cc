#include <algorithm>
#include <charconv>
#include <cmath>
#include <map>
#include <optional>
#include <sstream>
#include <string_view>

#include "comm/topology/families.h"
#include "kernels/base/error.h"
#include "kernels/base/text_file.h"

namespace skewbench::topology {

namespace {

constexpr std::string_view kBlank = " \t";

std::string_view trimmed(std::string_view text) {
  const size_t first = text.find_first_not_of(kBlank);
  if (first == std::string_view::npos) return text.substr(text.size());  // empty, but still points into the line
  return text.substr(first, text.find_last_not_of(kBlank) - first + 1);
}

/// Removes a whole number from the front of `text`. NumPy's savetxt writes 3 as 3.0e+00.
std::optional<int> take_worker_id(std::string_view& text) {
  double id = 0;
  const auto [end, error] = std::from_chars(text.data(), text.data() + text.size(), id);
  if (error != std::errc() || id != std::floor(id) || std::fabs(id) > 1e9) return {};
  text.remove_prefix(static_cast<size_t>(end - text.data()));
  return static_cast<int>(id);
}

/// Two ids, separated by blanks or one comma. The empty attributes of NetworkX, "{}", may follow.
std::optional<Edge> parse_edge(std::string_view text) {
  const auto take_separator = [&] {
    const size_t before = text.size();
    text = trimmed(text);
    if (text.starts_with(',')) text = trimmed(text.substr(1));
    return text.size() < before;
  };
  const std::optional<int> from = take_worker_id(text);
  if (!from || !take_separator()) return {};
  const std::optional<int> to = take_worker_id(text);
  if (!to || !(text.empty() || (take_separator() && text == "{}"))) return {};
  return Edge{*from, *to};
}

}  // namespace

Graph read_edge_list(const std::string& path, int workers) {
  std::istringstream file(read_text_file(path, "the edge list"));
  bool is_directed = false, is_first = true;
  std::map<Edge, int> line_of;  // an undirected edge is kept as (smaller, larger)
  int highest = -1, number = 0;
  for (std::string line; std::getline(file, line);) {
    ++number;
    const std::string_view text = trimmed(std::string_view(line).substr(0, line.find('#')));
    if (text.empty()) continue;
    if (is_first && text == "directed") {
      is_directed = true;
      is_first = false;
      continue;
    }
    is_first = false;
    std::optional<Edge> edge = parse_edge(text);
    REQUIRE(
        edge, "edge list '{}', line {}: expected two worker ids, not '{}'{}", path, number, escaped_line(text),
        text.ends_with('}') && !text.ends_with("{}") ? "; edge attributes are not supported (NetworkX omits them with data=False)" : "");
    for (const int id : {edge->from, edge->to}) {
      REQUIRE(id >= 0 && id < workers, "edge list '{}', line {}: worker {} is not in 0..{}", path, number, id, workers - 1);
    }
    REQUIRE(edge->from != edge->to, "edge list '{}', line {}: worker {} cannot be its own neighbour", path, number, edge->from);
    highest = std::max({highest, edge->from, edge->to});
    if (!is_directed && edge->from > edge->to) std::swap(edge->from, edge->to);
    const auto [first, is_added] = line_of.emplace(*edge, number);
    REQUIRE(is_added, "edge list '{}', line {}: '{}' duplicates line {}", path, number, text, first->second);
  }

  std::vector<Edge> edges;
  for (const auto& [edge, line] : line_of) edges.push_back(edge);
  Graph graph = is_directed ? Graph(workers, std::move(edges)) : undirected(workers, edges);
  REQUIRE(graph.is_connected(), "edge list '{}' does not connect all of {} workers (the highest id in it is {})", path, workers, highest);
  return graph;
}

}  // namespace skewbench::topology
