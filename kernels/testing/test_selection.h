// The tests of a library share one program, and each file has a link of its own name to it (tools/cmake/tests.cmake).
// Started through such a link, the program runs only the tests of that file.
#pragma once

#include <gtest/gtest.h>

#include <filesystem>
#include <set>
#include <string>

namespace skewbench {

/// Narrows --gtest_filter to the file that `command`, which is argv[0], is named after.
/// Only tests of other test files are left out, so a test that a header defines runs under every name.
inline void select_tests_of(const std::filesystem::path& command) {
  const std::string own_file = command.filename().string() + ".cc";
  if (!own_file.ends_with("_test.cc")) return;

  std::set<std::string> own, others;
  const ::testing::UnitTest& all = *::testing::UnitTest::GetInstance();
  for (int s = 0; s < all.total_test_suite_count(); ++s) {
    const ::testing::TestSuite& suite = *all.GetTestSuite(s);
    for (int t = 0; t < suite.total_test_count(); ++t) {
      const ::testing::TestInfo& test = *suite.GetTestInfo(t);
      const std::string name = std::string(suite.name()) + "." + test.name();
      const std::string file = std::filesystem::path(test.file()).filename();
      if (file == own_file) {
        own.insert(name);
      } else if (file.ends_with("_test.cc")) {
        others.insert(name);
      }
    }
  }

  std::string& filter = ::testing::GTEST_FLAG(filter);  // WANTED:WANTED-UNWANTED:UNWANTED
  if (filter.find('-') == std::string::npos) filter += '-';
  for (const std::string& name : others) {
    if (!own.contains(name)) filter += ':' + name;
  }
}

/// Keeps that long filter out of the output. GoogleTest has applied it by the time that it calls this listener.
class HiddenFilter : public ::testing::EmptyTestEventListener {
  void OnTestProgramStart(const ::testing::UnitTest&) override { ::testing::GTEST_FLAG(filter) = "*"; }
};

/// Reads GoogleTest's options, and selects the tests. Every main() of tests begins with it.
inline void initialise_tests(int* argc, char** argv) {
  ::testing::InitGoogleTest(argc, argv);
  select_tests_of(argv[0]);
  ::testing::UnitTest::GetInstance()->listeners().Append(new HiddenFilter);
}

}  // namespace skewbench
