"""Tests the limits on CUDA kernels: the parsers on sample output, and the checks on kernels that each violate one rule.

The last test checks the real kernels. If nvcc is installed, a missing tool or build is a failure.
"""

from collections import Counter

import pytest

from skewbench import Error
from tests.fixture import BUILD, ROOT, FolderTest, write_file
from tools.gpu import cuda_resources, cuda_tools, ptx_text, sass

SASS = """
    .section    .text._Z1fPf,"ax",@progbits
.text._Z1fPf:
_Z1fPf:
        /*0000*/                   LDG.E.64 R2, desc[UR4][R4.64] ;
        /*0010*/                   BSSY B0, `(.L_x_2) ;
        /*0020*/              @!P0 BRA `(.L_x_1) ;
.L_x_0:
        /*0030*/                   LDGSTS.E.BYPASS.LTC128B.128 [R5], [R2.64] ;
        /*0040*/                   LDG.E.128.CONSTANT R8, desc[UR4][R2.64] ;
        /*0050*/                   HMMA.1688.F32.TF32 R8, R4, R6, R8 ;
        /*0060*/              @!P1 BRA.DIV UR4, `(.L_x_3) ;
.L_x_4:
        /*0070*/                   STG.E.U8 desc[UR4][R2.64], R9 ;
        /*0080*/               @P1 BRA `(.L_x_0) ;
.L_x_1:
        /*0090*/                   BSYNC B0 ;
.L_x_2:
        /*00a0*/                   STL [R1], R2 ;
        /*00b0*/                   STG.E.128 desc[UR4][R2.64], R8 ;
        /*00c0*/                   EXIT ;
.L_x_3:
        /*00d0*/                   WARPSYNC.COLLECTIVE R5, `(.L_x_5) ;
        /*00e0*/                   BRA `(.L_x_4) ;
.L_x_5:
        /*00f0*/                   BRA `(.L_x_5);
    .section    .text._Z1gPf,"ax",@progbits
.text._Z1gPf:
        /*0000*/                   LDG.E R2, desc[UR4][R4.64] ;
        /*0010*/              @!P0 BRA `(.L_x_9) ;
.L_x_8:
        /*0020*/                   STG.E desc[UR4][R2.64], R9 ;
        /*0030*/                   EXIT ;
.L_x_9:
        /*0040*/                   LDG.E R3, desc[UR4][R4.64] ;
        /*0050*/                   BRA `(.L_x_8) ;
"""

PTX = """
.visible .entry _Z1fPf(
    .param .u64 _Z1fPf_param_0
)
.maxntid 128, 2, 1
{
    ld.param.u64     %rd1, [_Z1fPf_param_0];
$L__BB0_1:
    ld.global.nc.v4.f32     {%f1, %f2, %f3, %f4}, [%rd1];
    cp.async.cg.shared.global [%r1], [%rd1], 16;
    st.global.u8     [%rd1], %rs1;
    mma.sync.aligned.m16n8k8.row.col.f32.tf32.tf32.f32 {%f1}, {%r1}, {%r2}, {%f1};
    @%p1 bra     $L__BB0_1;

    st.global.f32     [%rd1], %f1;
    ret;
}
"""

PTXAS = """ptxas info    : 0 bytes gmem
ptxas info    : Compiling entry function '_Z1fPf' for 'sm_80'
ptxas info    : Function properties for _Z1fPf
    16 bytes stack frame, 8 bytes spill stores, 12 bytes spill loads
ptxas info    : Used 40 registers, used 1 barriers, 16 bytes cumulative stack size, 2048 bytes smem, 384 bytes cmem[0]
ptxas info    : Compiling entry function '_Z1fPf' for 'sm_90'
ptxas info    : Function properties for _Z1fPf
    0 bytes stack frame, 0 bytes spill stores, 0 bytes spill loads
ptxas info    : Used 32 registers, used 0 barriers
"""

USAGE = """Resource usage:
 Common:
  GLOBAL:0
 Function _Z1fPf:
  REG:40 STACK:16 SHARED:2048 LOCAL:4 CONSTANT[0]:384 TEXTURE:0 SURFACE:0 SAMPLER:0
"""


class ReadersTest(FolderTest):
    def test_machine_code(self):
        functions = sass.parse(SASS)
        self.assertEqual(list(functions), ["_Z1fPf", "_Z1gPf"])
        summary = sass.summarise(functions["_Z1fPf"])
        self.assertEqual(summary.loads, Counter({16: 2, 8: 1}))
        self.assertEqual(summary.loop_loads, Counter({16: 2}))
        self.assertEqual(summary.stores, Counter({16: 1, 1: 1}))
        self.assertEqual(summary.loop_stores, Counter({1: 1}))
        self.assertEqual((summary.local, summary.loop_tensor), (1, 1))

    def test_a_backward_jump_alone_is_not_a_loop(self):
        summary = sass.summarise(sass.parse(SASS)["_Z1gPf"])
        self.assertEqual(
            (summary.loads, summary.loop_loads, summary.loop_stores), (Counter({4: 2}), Counter(), Counter())
        )

    def test_a_loop_that_is_left_by_a_call_within_the_kernel(self):
        lines = [
            '    .section    .text._Z1hPf,"ax",@progbits',
            ".L_x_0:",
            "LDG.E.128 R8, [R2.64] ;",
            "@!P0 CALL.REL.NOINC `(.L_x_1) ;",
            "BRA `(.L_x_0) ;",
            ".L_x_1:",
            "LDG.E R9, [R2.64] ;",
            "@P1 CALL.REL.NOINC `(.L_x_2) ;",
            "BRA `(.L_x_0) ;",
            ".L_x_2:",
            "EXIT ;",
        ]
        text = "\n".join(
            line if line.startswith((" ", ".L")) else f"        /*{16 * i:04x}*/ {line}" for i, line in enumerate(lines)
        )
        self.assertEqual(sass.summarise(sass.parse(text)["_Z1hPf"]).loop_loads, Counter({16: 1, 4: 1}))

    def test_a_step_takes_the_wide_copies_and_skips_the_narrow_ones(self):
        lines = [
            ".L_x_0:",
            "BAR.SYNC",
            "@P0 BRA `(.L_x_2)",
            "@P1 BRA `(.L_x_1)",
            "IMAD",
            "IMAD",
            "LDGSTS.E.128",
            "BRA `(.L_x_2)",
            ".L_x_1:",
            "LDGSTS.E",
            "@P2 BRA `(.L_x_1)",
            ".L_x_2:",
            "FFMA",
            "FFMA",
            "@P3 BRA `(.L_x_0)",
            "EXIT",
        ]
        text = ".section .text.f,\n" + "\n".join(line if line.startswith(".L") else f"/*0*/ {line} ;" for line in lines)
        self.assertEqual(sass.summarise(sass.parse(text)["f"]).slots, 10)
        self.assertEqual(sass.summarise(sass.parse(text.replace("FFMA", "FADD"))["f"]).slots, 0)

    def test_ptx(self):
        summary = sass.summarise(ptx_text.parse(PTX)["_Z1fPf"])
        self.assertEqual(summary.loop_loads, Counter({16: 2}))
        self.assertEqual(summary.loop_stores, Counter({1: 1}))
        self.assertEqual(summary.stores, Counter({4: 1, 1: 1}))
        self.assertEqual(summary.loop_tensor, 1)

    def test_ptxas(self):
        usages = cuda_tools.parse_ptxas(PTXAS)
        self.assertEqual(usages["_Z1fPf", "sm_80"], cuda_tools.Usage(40, 16, 2048, 0, 8, 12))
        self.assertEqual(usages["_Z1fPf", "sm_90"], cuda_tools.Usage(32))

    def test_cuobjdump(self):
        self.assertEqual(cuda_tools.parse_usage(USAGE), {"_Z1fPf": cuda_tools.Usage(40, 16, 2048, 4)})

    def test_short_names(self):
        for long, short in {
            "skewbench::mix::v2::(anonymous namespace)::mix_v2_kernel(long, float const*)": "mix_v2_kernel",
            "void a::(anonymous namespace)::f_kernel<(int)64, (bool)1, 8u>(float (*)(int))": "f_kernel<64, 1, 8>",
            "void f_kernel<(skewbench::Way)0>(int)": "f_kernel<0>",
        }.items():
            self.assertEqual(cuda_tools.short_name(long), short)

    def test_a_missing_tool_is_reported(self):
        with self.assertRaisesRegex(Error, "no_such_tool was not found next to nvcc"):
            cuda_tools.find_tool("no_such_tool", [])

    def test_a_tool_in_a_wheel(self):
        tool = self.folder / "nvidia/cu13/bin/no_such_tool"
        tool.parent.mkdir(parents=True)
        tool.touch()
        self.assertEqual(cuda_tools.find_tool("no_such_tool", ["", self.folder]), tool)


class RulesTest(FolderTest):
    def kernel(self, name="f_v2_kernel", usage=None, **code):
        return cuda_resources.Kernel(
            name, "kernels/f/f.cu", "sm_80", usage or cuda_tools.Usage(32), sass.Summary(**code)
        )

    def broken(self, table, **kernel):
        return " ".join(cuda_resources.check(self.kernel(**kernel), table))

    def test_as_expected(self):
        wide = {"loads": Counter({16: 4, 4: 1}), "loop_loads": Counter({16: 4}), "stores": Counter({16: 1})}
        self.assertEqual(self.broken({"loads": 16, "stores": 16}, **wide), "")
        self.assertEqual(self.broken({"loads": 16, "load_share": 0.8}, loads=Counter({16: 4, 4: 4})), "")
        self.assertEqual(self.broken({"tensor": "HMMA"}, tensor=Counter({"HMMA.1688": 2}), loop_tensor=2), "")

    def test_violations_are_reported(self):
        self.assertIn(
            "spills registers: 0 bytes stored, 8 loaded", self.broken({}, usage=cuda_tools.Usage(255, spill_loads=8))
        )
        self.assertIn("uses local memory: a stack of 16 bytes", self.broken({}, usage=cuda_tools.Usage(32, stack=16)))
        self.assertIn("1 accesses", self.broken({}, local=1))
        self.assertIn(
            "80 % of the bytes of its global loads", self.broken({"loads": 16}, loop_loads=Counter({16: 4, 4: 4}))
        )
        self.assertIn("0 % of the bytes of its global stores", self.broken({"stores": 16}, stores=Counter({4: 4})))
        self.assertIn("issues 11 instructions per step, more than 10", self.broken({"slots": 10}, slots=11))
        self.assertIn("has no unrolled step", self.broken({"slots": 10}))
        self.assertIn("has no global load at all", self.broken({"loads": 16}))
        self.assertIn("no HMMA in a loop: no tensor-core instruction", self.broken({"tensor": "HMMA"}))
        self.assertIn("no HMMA in a loop", self.broken({"tensor": "HMMA"}, tensor=Counter({"HMMA.1688": 2})))
        self.assertIn("uses 129 registers, more than 128", self.broken({"registers": 128}, usage=cuda_tools.Usage(129)))

    def test_all_matching_patterns_apply_and_each_must_match(self):
        kernels = [self.kernel("a_kernel<1>"), self.kernel("a_kernel<4>"), self.kernel("b_kernel")]
        expected = {"a_*": {"registers": 31}, "a_kernel<4>": {"registers": 40, "tensor": "HMMA"}}
        found = cuda_resources.check_all(kernels, expected)
        self.assertEqual(len(found), 2, found)
        self.assertIn("a_kernel<1> on sm_80 uses 32 registers, more than 31", found[0])
        self.assertIn("a_kernel<4> on sm_80 has no HMMA", found[1])
        self.assertIn("there is no kernel c*", cuda_resources.check_all(kernels, {"c*": {}})[-1])

    def test_invalid_expectations_are_reported(self):
        path = self.folder / "kernels/resources.toml"
        write_file(path, "[a]\nload = 16\n[b]\nloads = true\n[c]\nloads = 16\n")
        _, problems = cuda_resources.load_expectations(self.folder)
        self.assertEqual(len(problems), 2, problems)
        path.write_text("[a\n")
        self.assertEqual(len(cuda_resources.load_expectations(self.folder)[1]), 1)


@pytest.mark.cuda
def test_every_kernel_of_the_build_is_as_expected():
    expected, problems = cuda_resources.load_expectations(ROOT)
    kernels = cuda_resources.read_build(ROOT, BUILD, expected)
    assert kernels
    for kernel in kernels:
        if cuda_resources.CODE_KEYS & set(cuda_resources.kernel_requirements(expected, kernel.name)):
            assert kernel.code is not None, f"{kernel.name} on {kernel.architecture} was not disassembled"
    problems += cuda_resources.check_all(kernels, expected)
    assert not problems, "\n".join(problems)
