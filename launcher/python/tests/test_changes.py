"""Tests that the pool notices each change, at a cost that follows the change. The Go tests run this file in an empty directory."""

from __future__ import annotations

import contextlib
import ctypes
import errno
import importlib
import itertools
import mmap
import os
import pickle
import shutil
import subprocess
import sys
import tempfile
import time
import tracemalloc
import unittest
from concurrent.futures import TimeoutError
from pathlib import Path
from typing import Any, Callable, Iterator
from unittest import mock

from zorilla_grid import Executor, WorkerDied, _globals, _inotify, _settings, _sources, _stamps, _watcher, _writers

NEVER = float("inf")
SLOW = 1e6  # seconds to examine a path, so that a watcher never postpones its search for mappings
TABLE: Any = None
ROW: Any = None


def fill(directory: Path, suffix: str = "") -> None:
    """Creates enough files for a watcher to use inotify."""
    directory.mkdir(parents=True)
    for i in range(_watcher.MIN_WATCHED):
        (directory / f"{i}{suffix}").write_text("0")


def tree(top: str = "work") -> dict[str, str | None]:
    return {str(path): path.read_text() if path.is_file() else None for path in Path(top).rglob("*")}


def shell(line: str) -> None:
    subprocess.run(line, shell=True, check=True)


def map_file(path: str | Path) -> mmap.mmap:
    with open(path, "r+b") as f:
        return mmap.mmap(f.fileno(), 0)


class Mapper:
    """A process that keeps a file mapped. It maps the file at the first write, and then has no descriptor of it."""

    SCRIPT = """if True:
        import mmap, os, sys
        if sys.argv[2] == "detached" and os.fork():
            os._exit(0)
        fd = os.open(sys.argv[1], os.O_RDWR)
        mapped = None
        for line in sys.stdin.buffer:
            if line.strip():
                mapped = mapped or mmap.mmap(fd, 0)
                os.closerange(fd, fd + 2)
                mapped.write(line.strip())
            print(flush=True)
    """

    def __init__(self, path: str | Path, is_detached: bool = False) -> None:
        command = [sys.executable, "-c", self.SCRIPT, path, "detached" if is_detached else "child"]
        self._process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        if is_detached:
            self._process.wait()
        self.write("")

    def write(self, text: str) -> None:
        print(text, file=self._process.stdin, flush=True)
        assert self._process.stdout
        self._process.stdout.readline()

    def close(self) -> None:
        self._process.communicate()


def prepare_worker() -> None:
    """Stops the periodic scans, which would hide a missed event, and records the paths that the worker examines."""
    sys.modules["_watcher"].SCAN_INTERVAL = NEVER
    stamps = sys.modules["_stamps"].Stamps
    changed = stamps.changed
    sys.examined = []
    stamps.changed = lambda self, path: sys.examined.append(path) or changed(self, path)


def take_examined() -> int:
    count = len(sys.examined)
    sys.examined.clear()
    return count


class Case(unittest.TestCase):
    def setUp(self) -> None:
        self.stack = contextlib.ExitStack()
        self.addCleanup(self.stack.close)
        self.patch(_watcher, "SCAN_INTERVAL", NEVER)
        self.patch(_writers, "EXAMINE_TIME", SLOW)

    def patch(self, owner: object, name: str, value: object) -> None:
        self.stack.enter_context(mock.patch.object(owner, name, value))

    def count_calls(self, owner: object, name: str) -> mock.Mock:
        return self.stack.enter_context(mock.patch.object(owner, name, autospec=True, side_effect=getattr(owner, name)))

    def temporary_directory(self) -> Path:
        return Path(self.stack.enter_context(tempfile.TemporaryDirectory())).resolve()


class Watcher(Case):
    def setUp(self) -> None:
        super().setUp()
        self.top = self.temporary_directory() / "above" / "top"
        fill(self.top / "a")
        self.all = {str(path) for path in (self.top, *self.top.rglob("*"))}
        self.file = self.top / "a" / "1"

    def start(self) -> _watcher.Watcher:
        watcher = _watcher.Watcher(is_worker=False)
        self.addCleanup(watcher.close)
        for path in sorted(self.all):
            watcher.add(path)
        self.assertEqual(watcher.changes(), self.all)
        return watcher

    def test_selects_only_what_has_changed(self) -> None:
        watcher = self.start()
        self.file.write_text("1")
        self.assertEqual(watcher.changes(), {str(self.file)})
        self.assertEqual(watcher.changes(), set())

    def check_mapper(self, watcher: _watcher.Watcher, mapper: Mapper) -> None:
        """Checks that the file is selected while the mapper has it open, and while it has it mapped."""
        with contextlib.closing(mapper):
            watcher.changes()
            self.assertEqual(watcher.changes(), {str(self.file)})
            mapper.write("1")
            self.assertEqual([watcher.changes(), watcher.changes()], [{str(self.file)}] * 2)

    def test_unrelated_process_maps_a_watched_file(self) -> None:
        self.check_mapper(self.start(), Mapper(self.file, is_detached=True))

    def test_file_is_open_before_it_is_watched(self) -> None:
        mapper = Mapper(self.file, is_detached=True)
        self.check_mapper(self.start(), mapper)

    def test_file_is_mapped_through_another_link(self) -> None:
        os.link(self.file, self.top.with_name("link"))
        self.check_mapper(self.start(), Mapper(self.top.with_name("link"), is_detached=True))

    def test_file_that_is_only_read(self) -> None:
        watcher = self.start()
        with self.file.open():
            self.assertEqual(watcher.changes(), set())

    def test_mapping_ends_just_before_the_search(self) -> None:
        watcher = self.start()
        mapped = map_file(self.file)
        mapped[:] = b"1"
        self.patch(_writers.OpenedFiles, "_search", lambda *_: mapped.close() or set())
        self.assertEqual(watcher.changes(), {str(self.file)})

    def test_failed_search_for_mappings(self) -> None:
        watcher = self.start()
        self.file.read_text()
        self.patch(_writers, "_open_inodes", mock.Mock(side_effect=OSError(errno.EMFILE, "no file descriptor is free")))
        self.assertEqual([watcher.changes(), watcher.changes()], [{str(self.file)}] * 2)

    def test_search_for_mappings_waits(self) -> None:
        self.patch(time, "thread_time", itertools.count(step=10).__next__)
        watcher = self.start()
        self.patch(_writers, "EXAMINE_TIME", 1)
        self.file.read_text()
        self.assertEqual([len(watcher.changes()) for _ in range(12)], [1] * 10 + [0] * 2)

    def test_files_of_another_user(self) -> None:
        self.patch(os, "geteuid", lambda: os.getuid() + 1)
        self.assertEqual(self.start().changes(), set(filter(os.path.isfile, self.all)))

    def test_overflow(self) -> None:
        watcher = self.start()
        for i in range(int(Path("/proc/sys/fs/inotify/max_queued_events").read_text())):
            os.utime(self.top / "a" / str(2 + i % 2))  # the kernel merges equal events
        self.file.unlink()
        self.file.write_text("1")
        self.assertLessEqual(self.all, watcher.changes())
        self.file.write_text("2")
        self.assertEqual(watcher.changes(), {str(self.file)})

    def test_limit_on_watches(self) -> None:
        self.patch(_watcher, "WATCH_SHARE", int(Path("/proc/sys/fs/inotify/max_user_watches").read_text()) // 10)
        watcher = self.start()
        unwatched = watcher.changes()
        self.assertEqual(len(unwatched), len(self.all) - 10)
        self.assertEqual(watcher.changes(), unwatched)

    def test_network_file_system(self) -> None:
        self.patch(_inotify, "LOCAL_FILE_SYSTEMS", {})
        self.assertEqual(self.start().changes(), self.all)

    def test_system_without_inotify(self) -> None:
        self.patch(sys, "platform", "darwin")
        self.assertEqual(self.start().changes(), self.all)

    def test_replaced_directory_above(self) -> None:
        watcher = self.start()
        self.top.parent.rename(self.top.parent.with_name("old"))
        fill(self.top / "a")
        self.assertEqual(watcher.changes(), self.all)
        self.file.write_text("1")
        self.assertEqual(watcher.changes(), {str(self.file)})

    def test_directory_replaced_by_a_link(self) -> None:
        watcher = self.start()
        shell(f"cd {self.top} && mv a ../b && ln -s ../b a")
        watcher.changes()
        self.assertIn(str(self.file), watcher.changes())

    def test_periodic_scan(self) -> None:
        watcher = self.start()
        self.patch(_watcher, "SCAN_INTERVAL", 0)
        self.assertEqual(watcher.changes(), self.all)

    def test_new_mount(self) -> None:
        if subprocess.run(["unshare", "-rm", "true"], capture_output=True, check=False).returncode:
            self.skipTest("needs user namespaces")
        script = """if True:
            import os, sys
            from zorilla_grid import _watcher
            _watcher.MIN_WATCHED, _watcher.SCAN_INTERVAL = 0, float("inf")
            watcher = _watcher.Watcher(is_worker=False)
            watcher.add(sys.argv[1])
            watcher.add(sys.argv[1] + "/a")
            watcher.changes()
            assert os.system(f"mount -t tmpfs none {sys.argv[1]}/a") == 0
            assert sys.argv[1] + "/a" in watcher.changes()
        """
        subprocess.run(["unshare", "-rm", sys.executable, "-c", script, self.top], check=True)

    def test_sources(self) -> None:
        fill(self.top / "package" / "inner", ".py")
        target = self.temporary_directory() / "target.py"
        target.touch()
        (self.top / "link.py").symlink_to(target)
        sources = _sources.Sources()
        self.addCleanup(sources.close)
        sources.root = str(self.top)
        sources.add(str(path.relative_to(self.top)) for path in self.top.rglob("*.py"))
        sources.edited()

        stamp = self.count_calls(_sources, "_stamp")
        self.assertFalse(sources.edited())
        self.assertEqual(stamp.call_count, 1)
        for line in "echo >>package/inner/1.py", f"echo >>{target}", "mv package old", "mv old package", "rm package/inner/1.py":
            shell(f"cd {self.top} && {line}")
            self.assertEqual([sources.edited(), sources.edited()], [True, False], line)


class PoolCase(Case):
    pool: Executor

    @classmethod
    def setUpClass(cls) -> None:
        fill(Path("many"))
        cls.addClassCleanup(shutil.rmtree, "many")
        cls.pool = Executor(1, quiet=True, initializer=prepare_worker)
        cls.addClassCleanup(cls.pool.shutdown)

    def call(self, fn: Callable[..., Any], *args: object) -> Any:
        return self.pool.submit(fn, *args).result()


class Files(PoolCase):
    # Each line depends on the previous ones.
    CHANGES = (
        "mkdir -p work/a/b && echo 1 >work/a/b/f",
        "echo 2 >work/a/b/f",
        "mv work/a work/c",
        "echo 3 >work/c/b/f",
        "echo 4 >work/c/b/new",
        "mv work/c work/a && mkdir -p work/c/b && echo 5 >work/c/b/f",
        "echo 6 >work/c/b/f && echo 7 >work/a/b/f",
        "echo 8 >work/t && mv work/t work/a/b/f",
        "echo 9 >work/a/b/f",
        "ln work/a/b/f work/hard && echo 10 >work/hard",
        "echo 11 >work/hard",
        "echo 12 >work/a/b/f",
        "rm -r work/c",
        "mkdir -p work/c/b && echo 13 >work/c/b/f",
        "echo 14 >work/c/b/f",
        "ln -s c/b/f work/soft",
        "echo 15 >work/soft",
    )

    def setUp(self) -> None:
        super().setUp()
        os.mkdir("work")
        self.addCleanup(shutil.rmtree, "work")
        Path("work/file").write_text("old")
        self.call(int)

    def test_changes_of_the_program(self) -> None:
        for line in self.CHANGES:
            shell(line)
            self.assertEqual(self.call(tree), tree(), line)

    def test_changes_of_a_subprocess_of_a_call(self) -> None:
        for line in self.CHANGES:
            want = self.call(lambda line: shell(line) or tree(), line)
            self.assertEqual(tree(), want, line)

    def test_write_by_c_code(self) -> None:
        self.call(lambda: ctypes.CDLL(None).truncate(b"work/file", ctypes.c_long(1)))
        self.assertEqual(tree(), {"work/file": "o"})

    def test_call_removes_a_file_of_a_new_directory(self) -> None:
        shell("mkdir work/new && touch work/new/file")
        self.call(os.remove, "work/new/file")
        self.assertEqual(os.listdir("work/new"), [])

    def test_directory_that_cannot_be_listed_at_first(self) -> None:
        def write() -> None:
            shell("mkdir work/new && touch work/new/file")
            sys.failure = mock.patch("os.scandir", side_effect=OSError(errno.EMFILE, "no file descriptor is free"))
            sys.failure.start()

        self.call(write)
        self.call(lambda: sys.failure.stop())
        self.assertEqual(os.listdir("work/new"), ["file"])

    def test_new_link_outside_the_project(self) -> None:
        link = self.temporary_directory() / "link"
        os.link("work/file", link)
        link.write_text("new")
        self.assertEqual(self.call(tree), {"work/file": "new"})

    def test_call_writes_through_a_link_that_it_removes(self) -> None:
        self.call(shell, "ln work/file work/link && printf new >work/link && rm work/link")
        self.assertEqual(tree(), {"work/file": "new"})

    def test_mapping_of_the_program(self) -> None:
        with map_file("work/file") as mapped:
            mapped[:] = b"new"
            self.assertEqual(self.call(tree), {"work/file": "new"})

    def test_mapping_of_a_call(self) -> None:
        self.call(lambda: setattr(sys, "mapped", map_file("work/file")))
        self.addCleanup(self.call, lambda: sys.mapped.close())
        self.call(lambda: sys.mapped.write(b"new"))
        self.assertEqual(tree(), {"work/file": "new"})

    def test_mapping_of_an_unrelated_process(self) -> None:
        with contextlib.closing(Mapper("work/file", is_detached=True)) as mapper:
            self.call(int)
            mapper.write("new")
            self.assertEqual(self.call(tree), {"work/file": "new"})

    def test_mapping_of_a_child_of_a_call(self) -> None:
        self.call(lambda: setattr(sys, "mapper", Mapper("work/file")))
        self.addCleanup(self.call, lambda: sys.mapper.close())
        self.call(lambda: sys.mapper.write("new"))
        self.assertEqual(tree(), {"work/file": "new"})

    def test_closing_worker_examines_everything(self) -> None:
        def write_without_event() -> None:
            sys.modules["_inotify"].Inotify.read = lambda _: sys.modules["_inotify"].Events(set(), set())
            Path("work/file").write_text("new")

        with Executor(1, quiet=True, initializer=prepare_worker) as pool:
            pool.submit(int).result()
            pool.submit(write_without_event).result()
        self.assertEqual(tree(), {"work/file": "new"})

    def test_cost_of_rounds(self) -> None:
        self.call(take_examined)
        changed = self.count_calls(_stamps.Stamps, "changed")
        for _ in range(10):
            self.call(int)
        self.assertLess(changed.call_count + self.call(take_examined), 10)

    def test_cost_of_writes(self) -> None:
        def write(i: int) -> None:
            os.mkdir("work/temporary")
            Path("work/temporary/result").write_text(str(i))
            os.rename("work/temporary", f"work/{i}")

        self.call(take_examined)
        list(self.pool.map(write, range(100)))
        self.assertEqual(len(tree()), 201)
        self.assertLess(self.call(take_examined), 1000)


class Globals(PoolCase):
    def setUp(self) -> None:
        super().setUp()
        self.addCleanup(globals().update, TABLE=None, ROW=None)

    def settle(self, fn: Callable[[], object]) -> None:
        for _ in range(3):
            self.call(fn)

    def test_unchanged_table_is_not_pickled(self) -> None:
        global TABLE
        TABLE = {i: [str(i)] for i in range(20_000)}
        self.settle(lambda: len(TABLE))
        pickled = self.count_calls(_globals.Globals, "_pickle")
        self.assertEqual(self.call(lambda: len(TABLE)), 20_000)
        self.assertNotIn("TABLE", [call.args[1].name for call in pickled.call_args_list])

    def test_plain_table_is_pickled_once_and_without_a_search_for_parts(self) -> None:
        global TABLE
        TABLE = {i: [str(i)] for i in range(20_000)}
        pickled = self.count_calls(_globals.Globals, "_pickle")
        searched = self.count_calls(_globals._picklers()[1], "persistent_id")
        self.settle(lambda: len(TABLE))
        self.assertEqual([call.args[1].name for call in pickled.call_args_list].count("TABLE"), 1)
        self.assertLess(searched.call_count, 1000)

    def test_change_that_is_undone_after_the_pickle(self) -> None:
        global TABLE
        TABLE = list(range(50_000))
        original = _globals.record_value

        def record_and_change(value: object) -> object:
            contents = original(value)
            if value is TABLE:
                TABLE[0] = "changed by another thread"
            return contents

        with mock.patch.object(_globals, "record_value", record_and_change):
            self.call(lambda: len(TABLE))
        TABLE[0] = 0
        self.assertEqual(self.call(lambda: TABLE[0]), 0)

    def test_changes_are_noticed(self) -> None:
        global TABLE
        TABLE = {"large": list(range(50_000)), "a": [1, 2], "b": [], "deep": ({"key": {1}},)}
        TABLE["self"] = TABLE
        changes = (
            "TABLE['a'][0] = 1.0",
            "TABLE['b'].append(TABLE['a'].pop())",
            "TABLE['deep'][0]['key'].add(2)",
            "TABLE['deep'][0]['other'] = TABLE['deep'][0].pop('key')",
            "TABLE['a'] = bytearray(1)",
            "TABLE['a'][0] = 1",
        )
        for statement in changes:
            self.settle(lambda: len(TABLE))
            exec(statement)
            self.assertTrue(self.call(lambda: repr(TABLE)) == repr(TABLE), statement)

    def test_function_with_constant_slices(self) -> None:
        def first(text: str) -> str:
            return text[:1] + (lambda: text[2:])()

        self.assertEqual(self.call(first, "abc"), "ac")

    def test_part_becomes_a_global(self) -> None:
        global TABLE, ROW
        TABLE = [[i] for i in range(20_000)]
        self.settle(lambda: len(TABLE))
        ROW = TABLE[3]
        self.assertTrue(self.call(lambda: ROW is TABLE[3]))
        self.settle(lambda: len(TABLE))
        ROW = None
        self.assertEqual(self.call(lambda: TABLE[3]), [3])

    def test_modules(self) -> None:
        Path("own_module.py").write_text("SCALE = 1\nNESTED = ([1],)\nclass Model:\n    depth = 1\n")
        self.addCleanup(os.remove, "own_module.py")
        self.patch(sys, "path", [os.getcwd(), *sys.path])
        importlib.invalidate_caches()
        module = importlib.import_module("own_module")
        self.addCleanup(sys.modules.pop, "own_module")

        def read() -> object:
            return module.SCALE, module.NESTED, module.Model.depth, getattr(module, "EXTRA", None)

        classified = self.count_calls(_settings.Modules, "_classify")
        for statement in "module.SCALE = 2", "module.NESTED[0].append(2)", "module.Model.depth = 2", "module.EXTRA = 2":
            self.settle(read)
            classified.reset_mock()
            self.call(read)
            self.assertEqual(classified.call_count, 0)
            exec(statement, {"module": module})
            self.assertEqual(self.call(read), read(), statement)

    def test_change_at_the_end_of_a_buffer(self) -> None:
        global TABLE
        buffer = bytearray(3 << 20)
        TABLE = [pickle.PickleBuffer(buffer)]
        self.settle(lambda: len(TABLE))
        buffer[-1] = 1
        self.assertEqual(self.call(lambda: TABLE[0][-1]), 1)


class Map(PoolCase):
    def test_chunks(self) -> None:
        self.call(int)  # waits for the calls of earlier tests
        started = self.count_calls(type(self.pool._scheduler), "_start")
        self.assertEqual(list(self.pool.map(pow, range(25), [2] * 30, chunksize=10)), [i * i for i in range(25)])
        self.assertEqual(len({call.args[2] for call in started.call_args_list}), 3)
        self.assertEqual(list(self.pool.map(abs, [], chunksize=10)), [])

    def test_error_fails_its_chunk(self) -> None:
        for fail, error in (lambda: 1 / 0, ZeroDivisionError), (lambda: os._exit(1), WorkerDied):
            results = self.pool.map(lambda i, fail: fail() if i == 3 else i, range(6), [fail] * 6, chunksize=2)
            self.assertEqual([next(results), next(results)], [0, 1])
            self.assertRaises(error, next, results)
            self.assertEqual(list(results), [])

    def test_buffersize_counts_chunks(self) -> None:
        numbers = iter(range(100))
        results = self.pool.map(abs, numbers, chunksize=10, buffersize=2)
        self.assertEqual(next(results), 0)
        self.assertEqual(next(numbers), 30)
        self.assertRaises(TypeError, self.pool.map, abs, [], buffersize=2.0)

    @contextlib.contextmanager
    def blocked_map(self, timeout: float | None) -> Iterator[Iterator[object]]:
        """Yields a map whose second chunk waits. The end of the block must have cancelled the last chunk."""
        directory = self.temporary_directory()
        os.mkfifo(directory / "gate")
        gate = os.open(directory / "gate", os.O_RDWR)
        self.addCleanup(os.close, gate)

        def work(i: int) -> None:
            if i == 2:
                with open(directory / "gate", "rb", 0) as f:
                    f.read(1)
            if i == 1999:
                (directory / "last").touch()

        try:
            yield self.pool.map(work, range(2000), chunksize=2, timeout=timeout)
        finally:
            os.write(gate, b"x")
        self.call(int)
        self.assertFalse((directory / "last").exists())

    def test_timeout_cancels_the_rest(self) -> None:
        with self.blocked_map(timeout=0) as results:
            self.assertRaises(TimeoutError, list, results)

    def test_close_cancels_the_rest(self) -> None:
        with self.blocked_map(timeout=None) as results:
            next(results)
            results.close()

    def test_memory_of_waiting_calls(self) -> None:
        self.call(int)
        tracemalloc.start()
        self.addCleanup(tracemalloc.stop)
        results = self.pool.map(abs, range(20_000))
        next(results)
        results.close()
        self.assertLess(tracemalloc.get_traced_memory()[1], 20_000 * 600)


if __name__ == "__main__":
    unittest.main()
