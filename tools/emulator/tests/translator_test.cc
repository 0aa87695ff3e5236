// Tests that the translator parses each construct that nvcc emits, and rejects unknown ones with the line,
// name and kernel.
#include <fmt/format.h>
#include <gtest/gtest.h>

#include <string>
#include <vector>

#include "tools/emulator/translator/translate.h"

namespace skewbench::cuda_on_cpu::ptx::translator_test {

constexpr int kLineOfBody = 13;  ///< line at which `body` starts in kernel_text()

/// A kernel "k" with one parameter of 64 bits and registers %p0-3, %rs0-3, %r0-7, %rd0-7, %f0-7, %fd0-3.
std::string kernel_text(const std::string& body, const std::string& before = "") {
  return ".version 9.0\n.target sm_80\n.address_size 64\n" + before +
         "\n.visible .entry k(\n\t.param .u64 k_param_0\n)\n{\n\t.reg .pred %p<4>;\n\t.reg .b16 %rs<4>; .reg .b32 "
         "%r<8>;\n\t.reg .b64 "
         "%rd<8>;\n"
         "\t.reg .f32 %f<8>; .reg .f64 %fd<4>;\n" +
         body + "\n\tret;\n}\n";
}

std::string translated(const std::string& text) { return translate(parse(text, "k.ptx")); }

/// Returns the translation error, or "".
std::string error_of(const std::string& text) {
  try {
    translated(text);
    return "";
  } catch (const Error& error) {
    return error.what();
  }
}

Function parsed_kernel(const std::string& body) { return parse(kernel_text(body), "k.ptx").functions.at(0); }

/// The first instruction of a body.
Statement parsed(const std::string& body) { return parsed_kernel(body).statements.at(0); }

TEST(PtxParser, AnInstructionHasWordsOperandsTextAndLine) {
  const Function kernel = parsed_kernel("\tfma.rn.f32 \t%f1, %f2,\n\t  %f3, 0f3F800000;");
  const Statement& fma = kernel.statements.at(0);
  EXPECT_EQ(fma.name, "fma.rn.f32");
  EXPECT_EQ(fma.words, (std::vector<std::string>{"fma", "rn", "f32"}));
  EXPECT_EQ(fma.text, "fma.rn.f32 %f1, %f2, %f3, 0f3F800000");
  EXPECT_EQ(fma.origin.ptx_line, static_cast<uint32_t>(kLineOfBody));
  ASSERT_EQ(fma.operands.size(), 4u);
  EXPECT_EQ(kernel.registers.at(fma.operands[2].index).name, "%f3");
  EXPECT_EQ(fma.operands[3].kind, Operand::Kind::real32);
  EXPECT_EQ(fma.operands[3].bits, 0x3f800000u);
  EXPECT_EQ(kernel.statements.at(1).name, "ret");
}

TEST(PtxParser, Guards) {
  const Function kernel = parsed_kernel("@!%p2 mov.u32 %r1, 7;\n@%p1 bra DONE;\nDONE:");
  EXPECT_TRUE(kernel.statements.at(0).guard_negated);
  EXPECT_EQ(kernel.registers.at(static_cast<size_t>(kernel.statements.at(0).guard)).name, "%p2");
  EXPECT_FALSE(kernel.statements.at(1).guard_negated);
  EXPECT_EQ(kernel.registers.at(static_cast<size_t>(kernel.statements.at(1).guard)).name, "%p1");
  EXPECT_EQ(kernel.statements.at(2).kind, Statement::Kind::label);
}

TEST(PtxParser, NumbersOfAllBases) {
  const std::vector<std::pair<std::string, uint64_t>> numbers{
      {"0", 0},     {"42", 42},   {"-1", ~uint64_t{0}},
      {"0x1F", 31}, {"0X1f", 31}, {"017", 15},
      {"0b101", 5}, {"12U", 12},  {"-9223372036854775808", uint64_t{1} << 63}};
  for (const auto& [text, value] : numbers)
    EXPECT_EQ(parsed("mov.u64 %rd1, " + text + ";").operands.at(1).bits, value) << text;
  EXPECT_EQ(parsed("mov.f64 %fd1, 0dBFF0000000000000;").operands.at(1).bits, 0xbff0000000000000u);
}

TEST(PtxParser, Addresses) {
  const auto address = [](const std::string& text) {
    return parsed("ld.global.u32 %r1, " + text + ";").operands.at(1);
  };
  EXPECT_EQ(address("[%rd1]").offset, 0);
  EXPECT_EQ(address("[%rd1+16]").offset, 16);
  EXPECT_EQ(address("[%rd1+-16]").offset, -16);
  EXPECT_EQ(address("[ %rd1 + 0x10 ]").offset, 16);
  EXPECT_EQ(address("[name+4]").parts.at(0).name, "name");
  EXPECT_EQ(address("[name+4]").offset, 4);
  EXPECT_EQ(address("[64]").parts.at(0).kind, Operand::Kind::integer);
}

TEST(PtxParser, VectorsPairsListsSinksAndSpecialRegisters) {
  EXPECT_EQ(parsed("ld.global.v4.f32 {%f1, %f2, _, %f4}, [%rd1];").operands.at(0).parts.at(2).kind,
            Operand::Kind::sink);
  const Operand pair = parsed("setp.lt.and.s32 %p1|%p2, %r1, %r2, !%p3;").operands.at(0);
  EXPECT_EQ(pair.kind, Operand::Kind::pair);
  EXPECT_EQ(pair.parts.size(), 2u);
  EXPECT_TRUE(parsed("setp.lt.and.s32 %p1|%p2, %r1, %r2, !%p3;").operands.at(3).negated);
  EXPECT_EQ(parsed("mov.u32 %r1, %tid.x;").operands.at(1).name, "%tid.x");
  const Statement call = parsed("call.uni (%r1), f, (%r2, %r3);");
  EXPECT_EQ(call.operands.at(0).kind, Operand::Kind::list);
  EXPECT_EQ(call.operands.at(1).name, "f");
  EXPECT_EQ(call.operands.at(2).parts.size(), 2u);
  EXPECT_EQ(parsed("ld.shared::cta.u32 %r1, [%r2];").words.at(1), "shared::cta");
}

TEST(PtxParser, CommentsAreSpacesAndKeepTheLines) {
  const Function kernel = parsed_kernel("// mov.u32 %r1, 1;\n/* mov.u32\n%r1, 2; */ mov.u32 %r1, 3; // }");
  ASSERT_EQ(kernel.statements.size(), 2u);
  EXPECT_EQ(kernel.statements[0].operands.at(1).bits, 3u);
  EXPECT_EQ(kernel.statements[0].origin.ptx_line, static_cast<uint32_t>(kLineOfBody + 2));
}

TEST(PtxParser, SourceLinesAreTheInnermostOnes) {
  const Function kernel = parsed_kernel(
      ".loc\t1 33 0\nmov.u32 %r1, 1;\n.loc\t2 22 3, function_name $L__info_string0, inlined_at 1 34 3\nmov.u32 %r1, "
      "2;\n.loc 1 0 "
      "3\nmov.u32 %r1, 3;");
  const auto origin = [&](size_t i) {
    return std::pair{kernel.statements.at(i).origin.file, kernel.statements.at(i).origin.line};
  };
  EXPECT_EQ(origin(0), (std::pair{1u, 33u}));
  EXPECT_EQ(origin(1), (std::pair{2u, 22u}));
  EXPECT_EQ(origin(2), (std::pair{2u, 22u}));  // line 0 keeps the previous source line
}

TEST(PtxParser, FilesMayComeLastAndDebugSectionsAreSkipped) {
  const Module module = parse(kernel_text("") +
                                  "\t.file\t1 \"a//b.cu\"\n\t.file 2 \"c.h\", 12, "
                                  "34\n\t.section\t.debug_str\n\t{\n$L__info_string0:\n.b8 95,90\n{ }\n\t}\n",
                              "k.ptx");
  EXPECT_EQ(module.files.at(1), "a//b.cu");
  EXPECT_EQ(module.files.at(2), "c.h");
}

TEST(PtxParser, BlocksHaveTheirOwnScope) {
  const Function kernel = parsed_kernel(
      "{ .reg .u32 x; .reg .pred q; mov.u32 x, 1; DONE: bra DONE; }\n{ .reg.f32 x; mov.f32 x, 0f00000000; { bra DONE; "
      "} DONE: }\nDONE: bra "
      "DONE;");
  const auto& s = kernel.statements;
  EXPECT_NE(s.at(0).operands[0].index, s.at(3).operands[0].index);
  EXPECT_EQ(kernel.registers.at(s.at(3).operands[0].index).type, Type::f32);
  EXPECT_EQ(s.at(2).operands[0].name, s.at(1).name);
  EXPECT_EQ(s.at(4).operands[0].name, s.at(5).name);  // a branch forward, out of an inner block
  EXPECT_EQ(s.at(7).operands[0].name, s.at(6).name);
  EXPECT_NE(s.at(1).name, s.at(5).name);
  EXPECT_NE(s.at(5).name, s.at(6).name);
}

TEST(PtxParser, JumpTables) {
  const Function kernel = parsed_kernel("TABLE: .branchtargets A, B;\nbrx.idx %r1, TABLE;\nA:\nB:");
  EXPECT_EQ(kernel.statements.at(0).kind, Statement::Kind::targets);
  ASSERT_EQ(kernel.statements.at(0).operands.size(), 2u);
  EXPECT_EQ(kernel.statements.at(0).operands[1].name, "B");
}

TEST(PtxParser, VariablesAndTheirInitialValues) {
  const Module module = parse(
      ".global .align 4 .u32 counter;\n.const .align 8 .b8 table[2][3] = {1, 2, 255};\n.global .align 8 .u64 "
      "pointers[3] = {generic(counter), 0, counter+4};\n"
      ".global .f32 real = 0f3FC00000;\n.extern .shared .align 16 .b8 dynamic[];\n.shared .align 4 .b8 fixed[64];\n",
      "k.ptx");
  const auto& v = module.variables;
  ASSERT_EQ(v.size(), 6u);
  EXPECT_EQ(v[0].bytes(), 4u);
  EXPECT_TRUE(v[0].initial.empty());
  EXPECT_EQ(v[1].space, Variable::Space::constant);
  EXPECT_EQ(v[1].bytes(), 6u);
  EXPECT_EQ(v[1].initial.at(2).bits, 255u);
  EXPECT_EQ(v[2].initial.at(0).symbol, "counter");
  EXPECT_EQ(v[2].initial.at(2).offset, 4);
  EXPECT_EQ(v[3].initial.at(0).bits, 0x3fc00000u);
  EXPECT_TRUE(v[4].external);
  EXPECT_EQ(v[4].elements, 0u);
  EXPECT_EQ(v[4].align, 16u);
  EXPECT_EQ(v[5].bytes(), 64u);
}

TEST(PtxParser, FunctionSignatures) {
  const Module module = parse(
      ".extern .func (.param .b32 r) vprintf (.param .b64 a, .param .b64 b);\n"
      ".entry bounded(.param .align 8 .b8 s[24], .param .u64 .ptr .global .align 4 p) .maxntid 16, 8, 1 .minnctapersm "
      "2 { ret; }\n"
      ".func nothing() { ret; }\n",
      "k.ptx");
  EXPECT_FALSE(module.functions.at(0).defined);
  EXPECT_EQ(module.functions.at(0).results.size(), 1u);
  const Function& bounded = module.functions.at(1);
  EXPECT_TRUE(bounded.entry);
  EXPECT_EQ(bounded.max_threads, 128u);
  EXPECT_EQ(bounded.parameters.at(0).bytes(), 24u);
  EXPECT_EQ(bounded.parameters.at(0).align, 8u);
  EXPECT_EQ(bounded.parameters.at(1).name, "p");
  EXPECT_FALSE(module.functions.at(2).entry);
}

// --- unsupported input

TEST(PtxUnknown, TheMessageHasFileLineNameKernelAndText) {
  EXPECT_EQ(error_of(kernel_text("mov.u32 %r1, 1;\nwgmma.fence.sync.aligned;")),
            fmt::format("k.ptx:{}: unknown instruction 'wgmma.fence.sync.aligned' in k: wgmma.fence.sync.aligned",
                        kLineOfBody + 1));
}

TEST(PtxUnknown, KnownInstructionsPass) { EXPECT_EQ(error_of(kernel_text("add.s32 %r1, %r2, 3;")), ""); }

struct Wrong {
  const char* text;
  const char* says;
};

void expect_stopped(const Wrong& wrong) {
  const std::string error = error_of(kernel_text(wrong.text));
  EXPECT_TRUE(error.starts_with(fmt::format("k.ptx:{}: ", kLineOfBody))) << wrong.text << ": " << error;
  EXPECT_NE(error.find(wrong.says), std::string::npos) << wrong.text << ": " << error;
  EXPECT_NE(error.find(" in k"), std::string::npos) << wrong.text << ": " << error;
  EXPECT_EQ(error.find('\n'), std::string::npos) << error;
}

TEST(PtxUnknown, Names) {
  for (const Wrong& wrong : {Wrong{"vadd4.u32.u32.u32 %r1, %r2, %r3, %r4;", "unknown instruction 'vadd4.u32.u32.u32'"},
                             {"mbarrier.init.shared.b64 [%r1], 1;", "unknown instruction 'mbarrier.init.shared.b64'"},
                             {"elect.sync %r1|%p1, 0xffffffff;", "unknown instruction 'elect.sync'"},
                             {"griddepcontrol.wait;", "unknown instruction 'griddepcontrol.wait'"}})
    expect_stopped(wrong);
}

TEST(PtxUnknown, ModifiersAndTypesOfKnownNames) {
  for (const Wrong& wrong :
       {Wrong{"add.rn.relu.f32 %f1, %f2, %f3;", "'add.rn.relu.f32'"},
        {"add.ftz.rn.f32 %f1, %f2, %f3;", "'add.ftz.rn.f32'"},
        {"add.f32x2 %rd1, %rd2, %rd3;", "'add.f32x2'"},
        {"ld.global.v8.f32 %f1, [%rd1];", "'ld.global.v8.f32'"},
        {"ld.shared::cluster.u32 %r1, [%r2];", "'ld.shared::cluster.u32'"},
        {"add.f16 %rs1, %rs2, %rs3;", "unknown instruction 'add.f16'"},
        {"mma.sync.aligned.m16n8k16.row.col.f16.f16.f16.f16 {%r1}, {%r2}, {%r3}, {%r4};", "f16.f16.f16.f16"},
        {"cvt.rn.satfinite.e4m3x2.f32 %rs1, %f1, %f2;", "e4m3x2"},
        {"shfl.bfly.b32 %r1, %r2, 1, 31;", "'shfl.bfly.b32'"}})
    expect_stopped(wrong);
}

TEST(PtxUnknown, OperandsOfKnownInstructions) {
  for (const Wrong& wrong : {Wrong{"add.s32 %r1, %r2;", "unknown instruction 'add.s32'"},
                             {"add.s32 %r1, %r2, %r3, %r4;", "unknown instruction 'add.s32'"},
                             {"mov.u32 %r1, %envreg3;", "unknown special register '%envreg3'"},
                             {"mov.u64 %rd1, nowhere;", "unknown name 'nowhere'"},
                             {"add.s64 %rd1, %r2, %rd3;", "narrower"},
                             {"add.s32 %r1, %p1, %r2;", "mismatch of predicate and number"},
                             {"mov.u32 %p1, 1;", "mismatch of predicate and number"},
                             {"add.f32 %f1, %fd1, %f2;", "wrong width"},
                             {"ld.global.v2.f32 {%f1, %f2, %f3}, [%rd1];", "wrong vector length"},
                             {"cp.async.cg.shared.global [%r1], [%rd1], 8;", "unknown form of operands"},
                             {"setp.lt.and.s32 %p1, %r1, %r2;", "unknown form of operands"},
                             {"call.uni malloc, (%rd1);", "unknown form of argument"},
                             {"call.uni malloc;", "call to unknown function 'malloc'"},
                             {"call.uni (%r1), %rd1, (%r2);", "unknown form of"},
                             {"brx.idx %r1, 5;", "unknown table"}})
    expect_stopped(wrong);
}

TEST(PtxUnknown, ConstructsOfABody) {
  for (const Wrong& wrong : {Wrong{".pragma \"enable_smem_spilling\";", "unknown pragma 'enable_smem_spilling'"},
                             {".reg .b128 x;", "unknown type '.b128'"},
                             {".callprototype ();", "unknown directive '.callprototype'"},
                             {"bra NOWHERE;", "unknown label 'NOWHERE'"},
                             {"@%q1 bra X;", "unknown register '%q1'"}}) {
    const std::string error = error_of(kernel_text(wrong.text));
    EXPECT_TRUE(error.starts_with("k.ptx:")) << error;
    EXPECT_NE(error.find(wrong.says), std::string::npos) << wrong.text << ": " << error;
  }
}

TEST(PtxUnknown, ConstructsOfAModule) {
  for (const Wrong& wrong :
       {Wrong{".alias a, b;\n", "unknown directive '.alias'"},
        {".section .text { }\n", "unknown section '.text'"},
        {".extern .global .u32 elsewhere;\n", "defined in another file"},
        {".global .texref t;\n", "unknown word '.texref'"},
        {".global .u8 p[8] = {0xFF(p)};\n", "unknown form of initial value"},
        {".global .u64 p = later;\n", "unknown form of initial value"},
        {".entry e() .reqnctapercluster 2 { ret; }\n", "unknown directive '.reqnctapercluster'"}}) {
    const std::string error = error_of(kernel_text("", wrong.text));
    EXPECT_TRUE(error.starts_with("k.ptx:4: ") || error.starts_with("k.ptx:5: ")) << wrong.text << ": " << error;
    EXPECT_NE(error.find(wrong.says), std::string::npos) << wrong.text << ": " << error;
  }
}

TEST(PtxUnknown, TruncatedText) {
  EXPECT_NE(error_of(".entry k() { mov.u32").find("k.ptx:1: "), std::string::npos);
  EXPECT_NE(error_of(".entry k() { ret;").find("unterminated"), std::string::npos);
  EXPECT_NE(error_of(".section .debug_str { ").find("unterminated"), std::string::npos);
}

TEST(PtxEmitter, RecordsSourceLocations) {
  const std::string code = translated(kernel_text(".loc 1 77 3\nbar.sync 0;") + ".file 1 \"a.cu\"\n");
  EXPECT_NE(code.find("{\"a.cu\", 77, 14, \"bar.sync 0\"}"), std::string::npos) << code;
}

}  // namespace skewbench::cuda_on_cpu::ptx::translator_test
