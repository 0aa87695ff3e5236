"""Shared file systems: no locks, little room, and another clock. Preloaded functions simulate them."""

import errno
import fcntl
import os
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from unittest import mock

import pytest

from skewbench import paths
from skewbench.results import liveness
from tests.fixture import wait_for, write_file
from tests.train.helpers import TrainTest, small

HEADERS = ("errno", "fcntl", "glob", "stdarg", "stdlib", "sys/stat", "sys/statvfs", "sys/syscall", "time", "unistd")
NO_LOCKS_OR_LINKS = """
int flock(int file, int how) { errno = ENOLCK; return -1; }
int renameat2() { errno = EINVAL; return -1; }
int link(const char* from, const char* to) { errno = EPERM; return -1; }
int fcntl(int file, int command, ...) {
  if (command == F_GETLK) { errno = ENOLCK; return -1; }
  va_list rest;
  va_start(rest, command);
  return syscall(SYS_fcntl, file, command, va_arg(rest, void*));
}
"""
# NFS reports a full quota when a file is synced. This one holds two checkpoints, or one and the result.
QUOTA = """
int fsync(int file) {
  glob_t found = {0};
  glob(getenv("CHECKPOINTS"), 0, 0, &found);
  struct stat status;
  fstat(file, &status);
  if (found.gl_pathc < 2 || S_ISDIR(status.st_mode)) return 0;
  write(2, "over quota\\n", 11);
  errno = EDQUOT;
  return -1;
}
"""
LITTLE_ROOM = """
int statvfs(const char* path, struct statvfs* disk) {
  *disk = (struct statvfs){.f_bsize = 1, .f_frsize = 1, .f_bavail = 16000000};
  return 0;
}
"""
CLOCK_AHEAD = """
time_t time(time_t* out) {
  struct timespec now;
  clock_gettime(CLOCK_REALTIME, &now);
  if (out) *out = now.tv_sec + 120;
  return now.tv_sec + 120;
}
"""
MANY_CHECKPOINTS = [*small(epochs="20"), "--checkpoint-every=1e-9"]


class SharedDisk(TrainTest):
    def preload(self, functions):
        library = self.folder / "disk.so"
        source = "".join(f"#include <{name}.h>\n" for name in HEADERS) + functions
        subprocess.run(["cc", "-shared", "-fPIC", "-xc", "-", "-o", library], input=source, text=True, check=True)
        return {"LD_PRELOAD": str(library), "ASAN_OPTIONS": "verify_asan_link_order=0:detect_leaks=0"}

    def test_files_are_written_and_read_without_locks_and_hard_links(self):
        disk = self.preload(NO_LOCKS_OR_LINKS)
        split, result = self.folder / "split.h5", self.out / "x.h5"
        partition = [paths.program("partition"), "--dataset=synthetic:8x8x1,4,64,16", "--workers=4", "--out", split]
        subprocess.run(partition, env=os.environ | disk, check=True)
        options = [*MANY_CHECKPOINTS, f"--skew=file:{split}", "--save-model=average", f"--out={result}"]
        codes, output, errors = self.run_train(*options, ranks=2, environment=disk)
        self.assertEqual(codes, [0, 0], errors)
        self.assertIn("rank 0 saves their workers", output)
        self.assertNotIn("no checkpoint", output)
        read = f"from skewbench.results.results_file import Path, read_run; read_run(Path('{result}'))"
        subprocess.run([sys.executable, "-c", read], env=os.environ | disk, check=True)

    def test_the_older_checkpoint_makes_room_for_the_next_and_for_the_result(self):
        disk = self.preload(QUOTA) | {"CHECKPOINTS": f"{self.out}/*.checkpoint"}
        codes, output, errors = self.run_train(*MANY_CHECKPOINTS, f"--out={self.out}/x.h5", ranks=2, environment=disk)
        self.assertEqual(codes, [0, 0], errors)
        self.assertIn("over quota", errors)
        self.assertNotIn("no checkpoint", output)

    def test_only_its_own_checkpoints_count_as_room_for_a_run(self):
        disk = self.preload(LITTLE_ROOM)
        options = [*small(), "--preflight", "--if-changed=restart"]
        write_file(self.out / "own.step-1.checkpoint", bytes(1_000_000))
        self.assert_refused("three checkpoints take", *options, environment=disk)
        code, _, errors = self.run_train(*options, f"--out={self.out}/own.h5", environment=disk)
        self.assertEqual(code, 0, errors)

    def test_a_host_whose_clock_is_ahead_respects_a_running_case(self):
        running = write_file(self.out / "x.running.txt", "suite\tskewbench\nhost\tn2\npid\t1\npid_space\tother\n\n")
        self.assert_refused("is being written by process 1 on host n2", *small(), environment=self.preload(CLOCK_AHEAD))
        with mock.patch.object(time, "time", return_value=time.time() + 120):
            self.assertTrue(liveness.writer_may_live(running, "other", 1, ""))


@pytest.mark.parametrize("error", [OSError(errno.ENOLCK, "No locks available"), None], ids=["missing", "local"])
def test_writers_exclude_each_other_without_file_locks(tmp_path, monkeypatch, error):
    monkeypatch.setattr(fcntl, "flock", mock.Mock(side_effect=error))
    counter = write_file(tmp_path / "counter", "0")

    def increment(_):
        with liveness.exclusive_lock(tmp_path / "lock"):
            count = int(counter.read_text())
            time.sleep(0.01)
            counter.write_text(str(count + 1))

    abandoned = tmp_path / "lock.held"
    abandoned.mkdir()
    os.utime(abandoned, (0, 0))
    increment(0)
    with ThreadPoolExecutor(4) as pool:
        list(pool.map(increment, range(4)))
    assert counter.read_text() == "5"

    monkeypatch.setattr(liveness, "SILENCE", 0.06)
    with liveness.exclusive_lock(tmp_path / "lock"):
        os.utime(abandoned, (0, 0))
        wait_for(lambda: abandoned.stat().st_mtime > 0)  # a living owner renews its lock


@pytest.mark.parametrize("clock_offset", [-300, 300])
def test_a_lock_lasts_as_long_as_its_heartbeats_whatever_the_owners_clock(tmp_path, monkeypatch, capsys, clock_offset):
    held = tmp_path / "lock.held"
    held.mkdir()
    owners_start = held.stat().st_mtime + clock_offset
    os.utime(held, (0, owners_start))
    lifetime = 100
    seconds = 0

    def pass_one_second(_):
        nonlocal seconds
        seconds += 1
        assert seconds < lifetime + 2 * liveness.SILENCE
        if seconds <= lifetime:
            os.utime(held, (0, owners_start + seconds))

    monkeypatch.setattr(liveness, "time", mock.Mock(sleep=pass_one_second, monotonic=lambda: seconds))
    with liveness.exclusive_lock(tmp_path / "lock"):
        assert seconds > lifetime + liveness.SILENCE
    assert capsys.readouterr().err.count("waiting for lock.held") == 1
