// Tests that the forms in which users save a table give the cells of the clean file, or an error with its line.
#include "base/table_file.h"

#include <gtest/gtest.h>

#include "base/error.h"
#include "kernels/testing/temporary_folder.h"

namespace skewbench::table_file_test {

/// Returns the cells of all rows, or the error.
std::string read(const std::string& text) {
  const TemporaryFolder folder;
  const std::string path = folder.write("table.csv", text);
  const std::vector<TableColumn> columns = {{.name = "site", .is_number = false},
                                            {.name = "time"},
                                            {.name = "size"},
                                            {.name = "factor", .is_optional = true}};
  std::string rows;
  try {
    read_table(path, "the table", columns, [&](const Cells& cells) {
      rows += fmt::format("{}|{}|{}|{}\n", cells[0], cells[1], cells[2], cells[3]);
    });
  } catch (const Error& error) {
    return error.what();
  }
  return rows;
}

TEST(TableFile, OrdinaryFormsGiveTheCleanRows) {
  const std::u16string wide = u"\uFEFFsite\ttime\tsize\tfactor\r\na\t1.5ms\t1200\t2\r\nb\t3ms\r\n";
  for (const std::string& text : std::vector<std::string>{
           "site,time,size,factor\na,1.5ms,1200,2\nb,3ms\n",
           "site,time,size # then, the factor\n#NYC,1ms\na, 1.5 ms ,1\u00A0200,2#first, \"best\n\n,,,\nb,3ms,#later",
           "\uFEFFsep=;\rSites, May 2024;;\r;;\rSite;Time;Size;Factor;\ra;1,5ms;1200;2;\rb;3ms;;;\r",
           "Factor ,note,size,time,site\n2,see #4,1200,\"1,5ms\",a\n,\"two\n\"\"lines\"\"\",,3ms,\"b\" \n",
           "#,site,time,size,factor\n1,a,1.5ms,1200,2\n2,b,3ms\n",
           "site,time,size,factor\na,1.5ms,1200,2\nsite,time,size,factor\nb,3ms\n",
           "\"site,time,size,factor\"\n\"a,1.5ms,1200,2\"\n\"b,3ms\"\n",
           std::string(reinterpret_cast<const char*>(wide.data()), 2 * wide.size())})
    EXPECT_EQ(read(text), "a|1.5ms|1200|2\nb|3ms||\n") << text;
}

TEST(TableFile, OtherNumbersTellWhatACommaMeans) {
  EXPECT_EQ(read("site;time;size\na;1,250ms;0,125\n"), "a|1.250ms|0.125|\n");
  EXPECT_EQ(read("site;time;size\na;1.250ms;2\n"), "a|1.250ms|2|\n");
  EXPECT_EQ(read("site;time;size\na;1,2500ms;1 2\n"), "a|1.2500ms|1 2|\n");
}

TEST(TableFile, ErrorsNameTheLineAndTheColumn) {
  for (const auto& [text, expected] : std::vector<std::pair<std::string, std::string>>{
           {"site;time;size\na;1,250ms;2", "line 2: in column 'time', the ',' in '1,250ms' may mark decimals or"},
           {"site;time;size\na;1,5ms;1.200", "line 2: in column 'size', the '.' in '1.200' may mark decimals or"},
           {"site,time,size\n\"a\nb\",1,2\nc,1,#WERT!", "line 4: in column 'size', #WERT! is a spreadsheet's error"},
           {"site,time,size\n#N/A,1,2", "line 2: in column 'site', #N/A is"},
           {"site,time,size\na,1,#####", "line 2: in column 'size'"},
           {"site,time,size,factor\na,1,2,2,5", "line 2: it has 5 values, but there are 4 columns"},
           {"site,time,size\n\"a,1,2\nb,1,2", "line 2: a quote is not closed"},
           {"title\na,1,2\nsite,time,size", "line 2: this row is above the header"},
           {"site,time,size,Time", "line 1: there are several columns 'time'"},
           {"site,time,size,facter", "unknown column 'facter'; did you mean 'factor'?"},
           {"site,time\na,1", "line 1: the first row must be site,time,size"}})
    EXPECT_NE(read(text).find(expected), std::string::npos) << text << "\n" << read(text);
}

}  // namespace skewbench::table_file_test
