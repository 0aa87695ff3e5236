#include "base/text_file.h"

#include <cerrno>
#include <cstring>
#include <fstream>

#include "base/error.h"

// The C library's functions, as POSIX declares them. In a conda environment, <iconv.h> may be that of GNU libiconv,
// which renames them and needs a further library.
extern "C" {
void* iconv_open(const char* to, const char* from);
std::size_t iconv(void* converter, char** in, std::size_t* in_left, char** out, std::size_t* out_left);
int iconv_close(void* converter);
}

namespace skewbench {
namespace {

/// Converts UTF-16 with a byte order mark to UTF-8 in place. Returns false if it is malformed.
bool convert_from_utf16(std::string& text) {
  void* const converter = iconv_open("UTF-8", "UTF-16");
  if (converter == reinterpret_cast<void*>(-1)) return false;
  std::string converted(2 * text.size(), '\0');
  char *in = text.data(), *out = converted.data();
  std::size_t in_left = text.size(), out_left = converted.size();
  iconv(converter, &in, &in_left, &out, &out_left);
  iconv_close(converter);
  text.assign(converted.data(), out);
  return in_left == 0;
}

}  // namespace

std::string read_text_file(const std::string& path, std::string_view what) {
  std::ifstream file(path, std::ios::binary);
  REQUIRE(file.is_open(), "cannot open {} '{}': {}", what, path, std::strerror(errno));
  std::string bytes, text;
  for (char byte; file.get(byte);) bytes += byte;
  REQUIRE(!file.bad(), "cannot read {} '{}'", what, path);
  if (bytes.starts_with("\xFF\xFE") || bytes.starts_with("\xFE\xFF"))
    REQUIRE(convert_from_utf16(bytes), "cannot decode {} '{}' as UTF-16; save it as UTF-8", what, path);
  REQUIRE(!bytes.contains('\0'), "{} '{}' contains zero bytes (\\x00); save it as plain text in UTF-8", what, path);
  for (std::size_t at = bytes.starts_with("\xEF\xBB\xBF") ? 3 : 0; at < bytes.size(); ++at) {
    if (bytes[at] != '\r')
      text += bytes[at];
    else if (bytes[at + 1] != '\n')
      text += '\n';
  }
  return text;
}

std::string escaped_line(std::string_view line) {
  constexpr std::size_t kMaxLineLength = 80;
  std::string text;
  for (const char byte : line.substr(0, kMaxLineLength)) {
    if (byte >= ' ' && byte <= '~')
      text += byte;
    else
      text += fmt::format("\\x{:02X}", static_cast<unsigned char>(byte));
  }
  return line.size() > kMaxLineLength ? text + "..." : text;
}

}  // namespace skewbench
