// Reads text files written by editors, spreadsheets and shells on any system.
#pragma once

#include <string>
#include <string_view>

namespace skewbench {

/// Reads a file in UTF-8, or in UTF-16 with a byte order mark.
/// Returns UTF-8 without the mark, with "\n" for CRLF and CR.
/// `what` names the file in errors, as in "the edge list".
std::string read_text_file(const std::string& path, std::string_view what);

/// Prepares a line for an error message: bytes outside printable ASCII become \xNN, and a long line is cut.
std::string escaped_line(std::string_view line);

}  // namespace skewbench
