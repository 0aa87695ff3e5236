// Loads AG News (Zhang, Zhao and LeCun, 2015) as a hashed bag of words.
// The papers fine-tune DistilBERT, which uses word order. Word counts suit the models in this suite.

#include "base/error.h"
#include "base/text_file.h"
#include "partitions/datasets/data_folder.h"
#include "partitions/datasets/input_file.h"
#include "partitions/datasets/loaders.h"

namespace skewbench::partitions {
namespace {

constexpr std::size_t kHashBuckets = 4096;
constexpr int kClasses = 4;

void count_words(const std::string& text, std::byte* cells) {
  constexpr uint32_t kStart = 2166136261u, kPrime = 16777619u;
  uint32_t hash = kStart;
  bool in_word = false;
  for (const char c : text + ' ') {
    const bool is_capital = c >= 'A' && c <= 'Z';
    if (is_capital || (c >= 'a' && c <= 'z') || (c >= '0' && c <= '9')) {
      hash = (hash ^ static_cast<uint32_t>(is_capital ? c - 'A' + 'a' : c)) * kPrime;
      in_word = true;
    } else if (in_word) {
      std::byte& cell = cells[hash % kHashBuckets];
      if (cell != std::byte{255}) cell = static_cast<std::byte>(std::to_integer<int>(cell) + 1);
      hash = kStart;
      in_word = false;
    }
  }
}

Split load_news(const std::string& path) {
  InputFile file(path);
  const std::string text = file.read_text();
  Split split;
  std::size_t at = 0;
  const auto reject = [&](const char* what) { fail("{} {} at record {}", file.path(), what, split.count); };
  const auto next_field = [&] {
    std::string field;
    if (text[at] != '"') {
      field = text.substr(at, text.find_first_of(",\r\n", at) - at);
      at += field.size();
      return field;
    }
    for (++at;; ++at) {
      if (at >= text.size()) reject("ends within a field");
      if (text[at] == '"' && text[++at] != '"') return field;  // text[size()] is '\0'
      field += text[at];
    }
  };
  // Skip Kaggle's header.
  if (text.starts_with("Class Index,") || text.starts_with("\"Class Index\",")) at = text.find_first_of("\r\n");
  while (true) {
    at = text.find_first_not_of(" \t\r\n", at);
    if (at == text.npos) break;
    const std::string label = next_field();
    if (label.size() != 1 || label[0] < '1' || label[0] > '0' + kClasses)
      fail("{} holds class '{}' at record {}, expected 1 to {}", file.path(), escaped_line(label.substr(0, 20)),
           split.count, kClasses);
    split.labels.push_back(label[0] - '1');
    split.samples.resize(split.samples.size() + kHashBuckets);
    for (int i = 0; i < 2; ++i) {
      if (text[at++] != ',') reject("has fewer than three fields");
      count_words(next_field(), split.samples.data() + split.samples.size() - kHashBuckets);
    }
    if (at < text.size() && text[at] != '\r' && text[at] != '\n') reject("has more than three fields");
    ++split.count;
  }
  REQUIRE(split.count > 0, "{} holds no records", file.path());
  return split;
}

}  // namespace

std::filesystem::path find_ag_news(const std::string& directory) {
  const std::string advice = "get ag_news_csv through the link at github.com/zhangxiangxiao/Crepe";
  return find_dataset({"ag_news", "train.csv", {"ag_news_csv"}, advice}, directory);
}

Dataset load_ag_news(const std::string& directory) {
  const auto folder = find_ag_news(directory);
  Dataset dataset;
  dataset.shape = {SampleType::u8, {1, kHashBuckets, 1}};
  dataset.classes = kClasses;
  dataset.source = folder.string();
  dataset.train = load_news(find_data_file(folder, "train.csv"));
  dataset.test = load_news(find_data_file(folder, "test.csv"));
  return dataset;
}

}  // namespace skewbench::partitions
