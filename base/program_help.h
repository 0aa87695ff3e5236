// The --help and --version of a program that declares its options to CLI11.
#pragma once

#include <CLI/CLI.hpp>
#include <string>

#include "base/names.h"
#include "base/version.h"

namespace skewbench {

/// Returns one entry for each visible option, or for each positional argument.
inline std::string help_entries(const CLI::App& app, bool positional) {
  const CLI::Formatter words;
  std::string entries;
  for (const CLI::Option* option : app.get_options()) {
    if (option->get_group().empty() || !(positional ? option->get_positional() : option->nonpositional())) continue;
    const std::string label = "  " + words.make_option_name(option, positional) + words.make_option_opts(option);
    entries += two_columns(label, option->get_description(), 30);
  }
  return entries;
}

/// Adds --version, and a --help whose layout is the same with every version of CLI11. The command `skewbench` reads
/// that layout.
inline void set_help_and_version(CLI::App& app) {
  app.set_version_flag("--version", std::string("skewbench ") + kVersion);
  app.formatter_fn([](const CLI::App* program, const std::string& name, CLI::AppFormatMode) {
    std::string help = program->get_description() + "\nUsage: " + name + " [OPTIONS]";
    for (const CLI::Option* option : program->get_options())
      if (option->get_positional()) help += " " + CLI::Formatter().make_option_usage(option);
    const std::string positionals = help_entries(*program, true);
    help += positionals.empty() ? "\n" : "\n\nPositionals:\n" + positionals;
    help += "\nOptions:\n" + help_entries(*program, false);
    return program->get_footer().empty() ? help : help + "\n" + program->get_footer();
  });
}

}  // namespace skewbench
