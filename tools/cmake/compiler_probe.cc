// A compiler can build skewbench if it preprocesses this file: g++ 16, or clang++ 22 with the library of g++ 16.
#include <version>

#if _GLIBCXX_RELEASE < 16 || (defined __clang__ && __clang_major__ < 22)
#error "this compiler is too old"
#endif
