// The options that define a case. The command line, the help, the case string and the result file's `config` group all
// read this table. Defaults are defined nowhere else.
#pragma once

#include <map>
#include <string>
#include <vector>

namespace skewbench::train {

struct Option {
  std::string name;           ///< without dashes
  std::string default_value;  ///< "false" makes the option a flag
  std::string help;
  bool is_common = false;  ///< --help shows the first sentence of common options; --help-all shows everything
};
inline constexpr bool kCommon = true;

struct OptionGroup {
  std::string title;
  std::vector<Option> options;
};
const std::vector<OptionGroup>& case_options();

/// The value of every option, initially its default.
class Options {
 public:
  Options();
  const std::string& text(const std::string& name) const { return values_.at(name); }
  double number(const std::string& name) const;
  int64_t integer(const std::string& name) const;
  bool flag(const std::string& name) const;  ///< throws unless the value is "true" or "false"
  bool is_default(const std::string& name) const;
  /// Stores a value that is already canonical. For user input, call set_option() in parsing/normal_form.h.
  /// Throws for an unknown name, and suggests the nearest one.
  void set(const std::string& name, const std::string& value);
  const std::map<std::string, std::string>& all() const { return values_; }
  bool operator==(const Options&) const = default;

 private:
  std::map<std::string, std::string> values_;
};

/// Splits at every separator, and keeps empty parts.
std::vector<std::string> split_at(char separator, const std::string& text);

}  // namespace skewbench::train
