// ptx_to_cpp FILE.ptx -o FILE.cc
//
// Translates nvcc's PTX into C++ for the emulator in ../machine.
// Unsupported input gives exit code 1 and a message with the PTX line.
#include <cstdio>
#include <exception>
#include <fstream>
#include <string>
#include <vector>

#include "tools/emulator/translator/translate.h"

namespace {

using namespace skewbench::cuda_on_cpu;

struct Arguments {
  std::string from, to;
};

bool parse_arguments(const std::vector<std::string>& words, Arguments& into) {
  for (size_t i = 0; i < words.size(); ++i) {
    if (words[i] == "-o" && i + 1 < words.size())
      into.to = words[++i];
    else if (into.from.empty() && !words[i].starts_with('-'))
      into.from = words[i];
    else
      return false;
  }
  return !into.from.empty() && !into.to.empty();
}

// An unchanged file keeps its timestamp, so a change to the translator recompiles only the affected output.
void write_file(const std::string& path, const std::string& text) {
  if (std::ifstream before(path, std::ios::binary); before && ptx::read_file(path) == text) return;
  std::ofstream file(path, std::ios::binary);
  file << text << std::flush;
  if (!file) throw ptx::Error(path + ": cannot be written");
}

}  // namespace

int main(int count, char** words) {
  Arguments arguments;
  if (!parse_arguments({words + 1, words + count}, arguments)) {
    std::fprintf(stderr, "usage: ptx_to_cpp FILE.ptx -o FILE.cc\n");
    return 2;
  }
  try {
    const ptx::Module module = ptx::parse(ptx::read_file(arguments.from), arguments.from);
    write_file(arguments.to, ptx::translate(module));
    return 0;
  } catch (const std::exception& error) {
    std::fprintf(stderr, "%s\n", error.what());
    return 1;
  }
}
