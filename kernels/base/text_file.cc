#include "kernels/base/text_file.h"

#include <cerrno>
#include <cstring>
#include <fstream>

#include "kernels/base/error.h"

namespace skewbench {
namespace {

/// Appends a code point in UTF-8 (RFC 3629).
void append_utf8(std::string& text, unsigned code) {
  constexpr unsigned kLeadBits[] = {0x00, 0xC0, 0xE0, 0xF0};
  const int continuations = (code >= 0x80) + (code >= 0x800) + (code >= 0x10000);
  text += static_cast<char>(kLeadBits[continuations] | (code >> (6 * continuations)));
  for (int i = continuations - 1; i >= 0; --i) text += static_cast<char>(0x80 | ((code >> (6 * i)) & 0x3F));
}

/// Converts UTF-16 with a byte order mark (RFC 2781) to UTF-8 in place. Returns false if it is malformed.
bool convert_from_utf16(std::string& text) {
  constexpr unsigned kHighSurrogate = 0xD800, kLowSurrogate = 0xDC00, kPayload = 0x3FF;
  if (text.size() % 2 != 0) return false;
  const bool is_big_endian = text[0] == '\xFE';
  std::string converted;
  unsigned high = 0;  // the first half of a surrogate pair
  for (std::size_t at = 2; at < text.size(); at += 2) {
    const unsigned char first = text[at], second = text[at + 1];
    const unsigned unit = is_big_endian ? first * 256 + second : second * 256 + first;
    const bool is_low = (unit & ~kPayload) == kLowSurrogate;
    if (is_low != (high != 0)) return false;
    if ((unit & ~kPayload) == kHighSurrogate) {
      high = unit;
      continue;
    }
    append_utf8(converted, is_low ? 0x10000 + ((high & kPayload) << 10) + (unit & kPayload) : unit);
    high = 0;
  }
  text = converted;
  return high == 0;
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
  REQUIRE(bytes.find('\0') == bytes.npos, "{} '{}' contains zero bytes (\\x00); save it as plain text in UTF-8", what,
          path);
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
