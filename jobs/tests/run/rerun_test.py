"""Follows a cell of a published table to one of its lines, and runs that line again."""

import contextlib
import io

from skewbench.analysis.report import table
from skewbench.analysis.runs import stored
from skewbench.analysis.tests.fixture import BUILD, FolderTest
from skewbench.jobs.run import rerun


class RerunTest(FolderTest):
    def test_the_line_of_a_cell_gives_its_number_again_and_a_changed_line_fails(self):
        block = table.published_block("relaysum-figure2", self.folder, lines=stored.PATH, cell="D2, ring/12")
        *_, steps, command = block.rows[0]
        self.assertEqual(command, "make rerun LINE=489")  # the example in the documentation
        again = rerun.run_again(stored.read()[489 - 2], BUILD, None)
        self.assertEqual(again["step"].split()[-1], steps)
        path = self.folder / "runs.csv"
        for line in (again, again | {"digest": "0"}):
            stored.append(path, line)
        for number, code, text in (("2", 0, "SAME BITS"), ("3", 1, "DIFFERENT BITS"), ("1", 1, "none in line 1")):
            with contextlib.redirect_stdout(output := io.StringIO()), contextlib.redirect_stderr(output):
                self.assertEqual(rerun.main([number, "--file", str(path), "--build", str(BUILD)]), code)
            self.assertIn(text, output.getvalue())
