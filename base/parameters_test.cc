#include "base/parameters.h"

#include <gtest/gtest.h>

#include "kernels/testing/test_arrays.h"

namespace skewbench::parameters_test {

const std::vector<Parameter> kTable = {{"every", "6", "1 ..", "steps"},
                                       {"share", "0.01", "(0, 1]", "of the coordinates"},
                                       {"rate", "1", "[0, inf)", "any"},
                                       {"fires", "first", "first | last", "when"}};

Parameters read(std::string_view text) { return {"slowmo", kTable, text}; }

std::string refusal(std::string_view text) {
  return skewbench::refusal([&] { read(text); });
}

TEST(Parameters, DefaultsAndValues) {
  const Parameters plain = read(""), other = read("fires=last,share=2.0e-1,every=7");
  EXPECT_EQ(plain.count("every"), 6);
  EXPECT_EQ(plain.word("fires"), "first");
  EXPECT_EQ(other.count("every"), 7);
  EXPECT_EQ(other.number("share"), 0.2);
  EXPECT_EQ(other.word("fires"), "last");
  EXPECT_THROW(plain.number("shape"), Error);
}

TEST(Parameters, NameIsCanonical) {
  EXPECT_EQ(read("").canonical_name(), "slowmo");
  EXPECT_EQ(read("every=6,share=1e-2,rate=1.0,fires=first").canonical_name(), "slowmo");
  EXPECT_EQ(read("fires=last,share=2.0e-1,every=007").canonical_name(), "slowmo:every=7,share=0.2,fires=last");
}

TEST(Parameters, ErrorsNameTheValueAndTheRange) {
  for (const char* text : {"every=0", "every=1.5", "share=0", "share=1.1", "share=nan", "rate=inf", "rate=-1", "every",
                           "every=", "every=7,every=7"})
    EXPECT_THROW(read(text), Error) << text;
  EXPECT_NO_THROW(read("share=1,rate=0"));
  EXPECT_EQ(refusal("share=0"), "share of slowmo must be in (0, 1], not 0");
  EXPECT_NE(refusal("evry=7").find("did you mean 'every'"), std::string::npos);
  EXPECT_NE(refusal("fires=lost").find("did you mean 'last'"), std::string::npos);
  EXPECT_THROW(Parameters("d_psgd", {}, "every=7"), Error);
}

}  // namespace skewbench::parameters_test
