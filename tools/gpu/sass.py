"""Summarises a kernel's machine code: instructions by kind and width, and which of them are in loops.

Parses the output of `nvdisasm -c`, which has one ".text.<kernel>" section per kernel.
Loops are natural loops: a back edge to a dominating block, with the blocks in between.
This excludes out-of-line code that jumps back, and padding that jumps to itself.
"""

from __future__ import annotations

import re
from collections import Counter
from dataclasses import dataclass, field

_SECTION = re.compile(r"^\s*\.section\s+\.text\.(\S+?),")
_LABEL = re.compile(r"^(\.L_\w+|[$_A-Za-z][\w$.]*):\s*$")
_LINE = re.compile(r"^\s*/\*([0-9a-f]+)\*/\s+(?:@(!?U?P\w+)\s+)?([A-Z][\w.]*)\s*(.*)$")
_TARGET = re.compile(r"`\(([^)]+)\)")

GLOBAL_LOADS, GLOBAL_STORES = ("LDG", "LDGSTS"), ("STG",)
TENSOR = ("HMMA", "IMMA", "DMMA", "BMMA", "HGMMA", "QGMMA", "IGMMA")
_ENDS = ("EXIT", "RET", "BRX", "JMX", "KILL")  # do not fall through unless predicated


@dataclass
class Instruction:
    opcode: str  # with its modifiers: LDG.E.128
    predicate: str = ""
    targets: tuple = ()  # labels
    barrier: str = ""  # the register that pairs a BSSY with its BSYNC

    @property
    def name(self) -> str:
        return self.opcode.split(".")[0]

    @property
    def width(self) -> int:
        """Bytes that one thread moves."""
        for part in self.opcode.split(".")[1:]:
            if part in ("128", "64"):
                return int(part) // 8
            if part in ("U8", "S8", "U16", "S16"):
                return int(part[1:]) // 8
        return 4


@dataclass
class Function:
    instructions: list = field(default_factory=list)
    labels: dict = field(default_factory=dict)  # label -> index of the next instruction


def parse(text: str) -> dict[str, Function]:
    """Parses nvdisasm's output into {mangled kernel: Function}."""
    functions: dict[str, Function] = {}
    current = None
    for line in text.splitlines():
        if found := _SECTION.match(line):
            current = functions.setdefault(found[1], Function())
        elif current is None:
            continue
        elif found := _LABEL.match(line):
            current.labels[found[1]] = len(current.instructions)
        elif found := _LINE.match(line):
            _, predicate, opcode, operands = found.groups()
            targets = _TARGET.findall(operands) if opcode.split(".")[0] in ("BRA", "CALL", "BSSY", "JMP") else []
            if listed := re.search(r'BRANCH_TARGETS ([^"]*)"', operands):
                targets += listed[1].split(",")
            barrier = re.match(r"B\d+", operands)
            current.instructions.append(
                Instruction(opcode, predicate or "", tuple(targets), barrier[0] if barrier else "")
            )
    return functions


def successors(function: Function) -> tuple[list[set[int]], set[int]]:
    """Returns the successors of each instruction, and the entry points (0 and all call targets)."""
    code, entries, opened = function.instructions, {0}, {}
    after = []
    for i, instruction in enumerate(code):
        targets = {
            function.labels[label] for label in instruction.targets if function.labels.get(label, len(code)) < len(code)
        }
        falls = i + 1 < len(code)
        if instruction.name == "CALL" and not (
            targets and all(label.startswith(".L_x_") for label in instruction.targets)
        ):
            entries |= targets
            targets = set()
        elif instruction.name == "BSSY":
            opened[instruction.barrier] = targets
            targets = set()
        elif instruction.name == "BSYNC":
            targets = opened.get(instruction.barrier, set())
        elif instruction.name in ("CALL", "BRA", "JMP") + _ENDS:  # ptxas also leaves loops by a CALL within the kernel
            falls = falls and bool(instruction.predicate or re.search(r"\.DIV|\.CONV", instruction.opcode))
        after.append(targets | ({i + 1} if falls else set()))
    return after, entries


def basic_blocks(after: list[set[int]], entries: set[int]) -> tuple[list[int], list[set[int]], set[int]]:
    """Returns the basic blocks as (first instructions, edges between blocks, entry blocks)."""
    leaders = set(entries)
    for i, targets in enumerate(after):
        if targets != {i + 1}:
            leaders |= targets | ({i + 1} if i + 1 < len(after) else set())
    firsts = sorted(leaders)
    number = {first: block for block, first in enumerate(firsts)}
    edges = []
    for block, _ in enumerate(firsts):
        end = firsts[block + 1] if block + 1 < len(firsts) else len(after)
        edges.append({number[target] for target in after[end - 1]})
    return firsts, edges, {number[entry] for entry in entries}


def dominators(edges: list[set[int]], entries: set[int]) -> tuple[list[set[int] | None], list[list[int]]]:
    """Returns the dominators (None if unreachable) and the predecessors of each block."""
    before: list[list[int]] = [[] for _ in edges]
    for block, targets in enumerate(edges):
        for target in targets:
            before[target].append(block)
    found = [{block} if block in entries else None for block in range(len(edges))]
    changed = True
    while changed:
        changed = False
        for block in range(len(edges)):
            if block in entries:
                continue
            predecessor_dominators = [found[b] for b in before[block]]
            known = [each for each in predecessor_dominators if each is not None]
            if known and (now := set.intersection(*known) | {block}) != found[block]:
                found[block], changed = now, True
    return found, before


def find_loops(function: Function) -> dict[int, set[int]]:
    """Returns {index of a loop's first instruction: indices of all its instructions}."""
    if not function.instructions:
        return {}
    after, entries = successors(function)
    firsts, edges, entry_blocks = basic_blocks(after, entries)
    dominated_by, before = dominators(edges, entry_blocks)
    loops: dict[int, set[int]] = {}
    ends = firsts[1:] + [len(function.instructions)]
    for block, targets in enumerate(edges):
        for head in targets:
            if head not in (dominated_by[block] or ()) or _is_padding(function, firsts[head]):
                continue
            body, waiting = {head}, [block]
            while waiting:
                member = waiting.pop()
                if member not in body:
                    body.add(member)
                    waiting += before[member]
            loops.setdefault(firsts[head], set()).update(
                i for member in body for i in range(firsts[member], ends[member])
            )
    return loops


def step_slots(function: Function, loops: dict[int, set[int]]) -> int:
    """Returns the instructions that a warp issues in one step of a matrix product with aligned operands, or else 0.

    The main loop is the one with asynchronous copies and multiplications, which must be unrolled.
    A step is the shortest way around it that passes all of its 16-byte copies and multiplications.
    Predicated instructions take a slot whether or not they execute.
    """
    code = function.instructions
    copies = {i for i, instruction in enumerate(code) if instruction.name == "LDGSTS" and instruction.width == 16}
    products = {i for i, instruction in enumerate(code) if instruction.name in ("FFMA", *TENSOR)}
    heads = [head for head, body in loops.items() if body & products]
    if len(heads) != 1 or not loops[heads[0]] & copies:
        return 0
    head, after = heads[0], successors(function)[0]
    work = (copies | products) & loops[head]
    reached = {(head, 0)}  # (next instruction, work done)
    for slots in range(1, len(loops[head]) + 1):
        reached = {(target, done + (i in work)) for i, done in reached for target in after[i] & loops[head]}
        if (head, len(work)) in reached:
            return slots
        reached = {state for state in reached if state[0] != head}
    return 0


def _is_padding(function: Function, index: int) -> bool:
    """Detects an unconditional jump to itself, which pads the end of a kernel."""
    instruction = function.instructions[index]
    return (
        instruction.name == "BRA"
        and not instruction.predicate
        and any(function.labels.get(t) == index for t in instruction.targets)
    )


@dataclass
class Summary:
    loads: Counter = field(default_factory=Counter)  # by width, including copies to shared memory (LDGSTS)
    stores: Counter = field(default_factory=Counter)
    loop_loads: Counter = field(default_factory=Counter)  # the same, in loops only
    loop_stores: Counter = field(default_factory=Counter)
    local: int = 0  # local memory accesses
    tensor: Counter = field(default_factory=Counter)  # opcode -> number
    loop_tensor: int = 0
    slots: int = 0  # see step_slots()


def summarise(function: Function) -> Summary:
    loops = find_loops(function)
    summary, inside = Summary(slots=step_slots(function, loops)), set().union(*loops.values())
    for i, instruction in enumerate(function.instructions):
        name = instruction.name
        if name in GLOBAL_LOADS:
            summary.loads[instruction.width] += 1
            summary.loop_loads[instruction.width] += i in inside
        elif name in GLOBAL_STORES:
            summary.stores[instruction.width] += 1
            summary.loop_stores[instruction.width] += i in inside
        elif name in ("LDL", "STL"):
            summary.local += 1
        elif name in TENSOR:
            summary.tensor[instruction.opcode] += 1
            summary.loop_tensor += i in inside
    for counter in (summary.loop_loads, summary.loop_stores):
        for width in [w for w, number in counter.items() if not number]:
            del counter[width]
    return summary


def wide_share(counter: Counter, width: int) -> float:
    """Returns the fraction of bytes moved by accesses of at least `width` bytes, or 1 if there are no accesses."""
    total = sum(w * number for w, number in counter.items())
    return sum(w * number for w, number in counter.items() if w >= width) / total if total else 1.0
