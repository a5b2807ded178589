"""Tests the pool on this machine. The Go tests of cmd/zorilla/e2e run this file in an empty directory."""

import contextlib
import importlib
import io
import itertools
import os
import pathlib
import resource
import shutil
import signal
import subprocess
import sys
import tempfile
import threading
import time
import traceback
import types
import unittest
from unittest import mock

import numpy
from zorilla_grid import BrokenPool, Executor, WorkerDied, WriteError, _buffers, _files, _program

LONG = bool(os.environ.get("ZORILLA_LONG"))


def await_file(path):
    while not os.path.exists(path):
        time.sleep(0.01)


@contextlib.contextmanager
def sent_sizes():
    """Yields a list of the sizes of the frames that pools send."""
    send, sizes = _program.Program.send, []
    with mock.patch.object(_program.Program, "send", lambda p, w, data: (sizes.append(len(data)), send(p, w, data))):
        yield sizes


class Calls(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        sys.path.insert(0, os.getcwd())
        cls.pool = Executor(2, quiet=True)
        cls.addClassCleanup(cls.pool.shutdown)

    def call(self, fn, *args):
        return self.pool.submit(fn, *args).result()

    def test_processes_are_reused(self):
        futures = [self.pool.submit(os.getpid) for _ in range(100_000 if LONG else 2000)]
        self.assertLessEqual(len({f.result() for f in futures}), 2)

    def test_traceback(self):
        def divide_there(x):
            return 1 / x

        e = self.pool.submit(divide_there, x=0).exception()
        self.assertIsInstance(e, ZeroDivisionError)
        self.assertIn("in divide_there", "".join(traceback.format_exception(type(e), e, None)))

    def test_unpicklable_values(self):
        numbers = (i for i in range(3))

        def raises():
            raise ValueError(threading.Lock())

        for fn in lambda: next(numbers), threading.Lock, raises:
            self.assertRaisesRegex((TypeError, RuntimeError), "pickle", self.call, fn)

    def test_exit_fails_only_its_own_call(self):
        futures = [self.pool.submit(lambda i: os._exit(0) if i == 150 else i, i) for i in range(200)]
        self.assertRaisesRegex(WorkerDied, "exit status 0", futures.pop(150).result)
        self.assertEqual([f.result() for f in futures], [i for i in range(200) if i != 150])
        self.assertRaisesRegex(WorkerDied, "SIGKILL", self.call, lambda: os.kill(os.getpid(), 9))
        self.assertRaises(SystemExit, self.call, sys.exit)

    def test_invalid_message_fails_only_its_own_call(self):
        def send_invalid_message():
            sys.stdout.buffer._channel._socket.sendall((4).to_bytes(8, "little") + b"\xff" * 4)

        self.assertRaisesRegex(WorkerDied, "invalid message", self.call, send_invalid_message)
        self.assertEqual(self.call(abs, -1), 1)

    def test_prints(self):
        with contextlib.redirect_stdout(io.StringIO()) as out, contextlib.redirect_stderr(io.StringIO()) as errors:
            self.call(lambda: print("hello", end=""))
            self.assertEqual(out.getvalue(), "hello")
            self.call(lambda: [print("x" * 999_999) for _ in range(1000)])
        self.assertLess(len(out.getvalue()), 20e6)
        self.assertIn("983222784 more bytes", errors.getvalue())

    def test_calls_do_not_wait_behind_a_long_one(self):
        gate = pathlib.Path("gate").absolute()
        list(self.pool.map(abs, range(200)))
        long = self.pool.submit(await_file, gate)
        try:
            self.assertEqual(sum(self.pool.map(abs, range(200), timeout=100)), 19900)
        finally:
            gate.touch()
        long.result()

    def test_edited_module(self):
        pathlib.Path("model.py").write_text("def value(): return 1\n")
        importlib.invalidate_caches()
        model = importlib.import_module("model")
        self.assertEqual(self.call(model.value), 1)
        pathlib.Path("model.py").write_text("def value(): return 2\n")
        self.assertEqual(self.call(model.value), 2)

    def test_calls_see_current_files(self):
        def read(_):
            return {str(p): p.read_text() for p in pathlib.Path("data").rglob("*.txt")}

        os.makedirs("data/deep")
        for name, text in ("a", "1"), ("a", "2"), ("deep/b", "3"), ("a", None), ("a", "4"):
            path = pathlib.Path(f"data/{name}.txt")
            path.write_text(text) if text else path.unlink()
            self.assertEqual(list(self.pool.map(read, range(4))), [read(0)] * 4)
        with mock.patch.object(_files, "MAX_SENT", 0):  # forces new workers, which start with the current file
            path.write_text("5")
            self.assertEqual(self.call(read, 0), read(0))

    def test_writes_are_applied_before_the_result(self):
        def write(i):
            os.makedirs("out", exist_ok=True)
            pathlib.Path(f"out/{i}").write_text(str(i))
            with open("out/log", "a") as f:
                print(i, file=f)

        list(self.pool.map(write, range(20)))
        self.assertEqual(sorted(map(int, pathlib.Path("out/log").read_text().split())), list(range(20)))
        self.assertEqual(set(self.pool.map(lambda _: len(os.listdir("out")), range(8))), {21})
        self.call(os.system, "mv out/1 moved; ln -s moved link; chmod 700 out/2")
        self.assertEqual((os.path.exists("out/1"), pathlib.Path("link").read_text(), os.stat("out/2").st_mode & 0o777), (False, "1", 0o700))

    def test_conflicting_writes(self):
        pathlib.Path(".gitignore").write_text("ignored\n")
        pathlib.Path("ignored").write_text("mine")
        self.assertRaisesRegex(WriteError, "not sent to the worker", self.call, pathlib.Path("ignored").write_text, "theirs")
        self.assertEqual([pathlib.Path(name).read_text() for name in ("ignored", "ignored.zorilla-1")], ["mine", "theirs"])

        pathlib.Path("both").write_text("old")
        self.assertRaisesRegex(WriteError, "same time", self.call, os.system, f"echo theirs >>both; echo mine >>{os.path.abspath('both')}")

        # A local worker shares the file system. The mock simulates a remote worker, whose file is missing here.
        self.call(pathlib.Path("absolute").absolute().touch)
        with mock.patch("zorilla_grid._scheduler.is_lost", lambda path, modified: _files.is_lost(path + "-there", modified)):
            self.assertRaisesRegex(WriteError, "relative path", self.call, pathlib.Path("absolute").absolute().write_text, "x")
        self.assertFalse(_files.is_lost("/only-at-the-site/file", 0))


class LargeValues:
    """Tests that must pass both with shared memory and with the channel alone."""

    LENGTHS = 10, 100_000, 700_000, 2_200_000  # of arrays that are in the pickle, copied, and mapped in two ways

    @classmethod
    def setUpClass(cls):
        cls.pool = Executor(1, quiet=True)
        cls.addClassCleanup(cls.pool.shutdown)

    def call(self, fn, *args, **kwargs):
        return self.pool.submit(fn, *args, **kwargs).result()

    def test_layouts(self):
        def layouts():
            a = numpy.arange(120_000.0).reshape(300, 400)
            frozen = numpy.frombuffer(a.tobytes())
            others = numpy.broadcast_to(a[0], a.shape), a.astype("M8[s]"), a[:30].astype(object), frozen[:5], a[:0]
            return [a, a.T, a[::2, ::-1], frozen, *others]

        def same(arrays):
            return [a.flags.writeable and a.flags.aligned and a.dtype == b.dtype and numpy.array_equal(a, b) for a, b in zip(arrays, layouts())]

        self.assertEqual(self.call(same, arrays=layouts()), [True] * 9)
        self.assertEqual(same(self.call(layouts)), [True] * 9)
        data = os.urandom(3 << 20)
        for value in data, bytearray(data), data.hex(), [data, bytearray(data)]:
            echo = self.call(lambda _, x: x, numpy.ones(10**5), value)
            self.assertTrue(type(echo) is type(value) and echo == value, type(value))
        self.assertTrue(self.pool.submit(lambda: {}[data]).exception().args == (data,))

    def test_subclasses(self):
        a = numpy.arange(120_000.0).reshape(300, 400)
        masked = numpy.ma.masked_greater(a, 5)
        masked.fill_value = 7
        for value in masked, masked[::2], numpy.ma.array(a), a.view(numpy.matrix), numpy.rec.fromarrays([a, a]):
            self.assertIsNotNone(_buffers.dumps(value)[0])  # the pickle is small
            echo = self.call(lambda x: x, value)
            self.assertEqual((type(echo), echo.tolist()), (type(value), value.tolist()))
        self.assertEqual(self.call(lambda x: x.filled()[1, 0], masked), 7)

    def memmap(self, name=None):
        path = name or tempfile.TemporaryFile()
        self.addCleanup(os.remove, name) if name else self.addCleanup(path.close)
        m = numpy.memmap(path, float, "w+", offset=5000, shape=(300, 400))
        m[:] = numpy.arange(m.size).reshape(m.shape)
        return m

    def test_memmaps_are_read(self):
        m = self.memmap("read.bin")
        private = numpy.memmap("read.bin", float, "c", 5000)
        private[0] = 9
        views = m, m.T, m[7:, ::-3], m[5, 5:6], m[:0], numpy.asarray(m)[2:], m.view("i4,i4"), m.view("M8[s]"), numpy.ma.masked_less(m, 5, copy=False)
        values = [*views, private, numpy.memmap("read.bin", float, "r", 5008), self.memmap()]
        for value, echo in zip(values, self.call(lambda x: x["in"], {"in": values})):
            self.assertEqual((type(echo), echo.dtype, echo.tolist()), (type(value), value.dtype, value.tolist()))

    def test_memmap_of_a_replaced_file(self):
        m = self.memmap("replaced.bin")
        os.remove("replaced.bin")
        numpy.memmap("replaced.bin", float, "w+", 5000, m.shape)
        self.assertEqual(self.call(lambda x: x[1, 1], m), 401)

    def test_few_descriptors(self):
        soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
        self.addCleanup(resource.setrlimit, resource.RLIMIT_NOFILE, (soft, hard))
        arrays = [numpy.full(10**4, i) for i in range(100)]
        self.call(len, arrays)
        for free in 30, 0:
            resource.setrlimit(resource.RLIMIT_NOFILE, (256, hard))
            with contextlib.ExitStack() as files:
                with contextlib.suppress(OSError):
                    opened = []
                    while True:
                        opened.append(files.enter_context(open(os.devnull)))
                for file in opened[:free]:
                    file.close()
                self.assertEqual([a[0] for a in self.call(lambda x: x, arrays)], list(range(100)))
                for _ in range(free - 5):
                    files.enter_context(open(os.devnull))

    def test_changes_are_private(self):
        def increment(a):
            a += 1
            return a

        for length in self.LENGTHS:
            a = numpy.zeros(length)
            results = list(self.pool.map(increment, [a] * 3))
            results[0] += 1
            self.assertEqual([{x.min(), x.max()} for x in (a, *results)], [{0}, {2}, {1}, {1}])

    def test_kept_arguments_do_not_change(self):
        def keep(a):
            vars(sys).setdefault("kept", []).append(a)

        for length in self.LENGTHS:
            a = numpy.zeros(length)
            for i in range(3):
                a[:] = i
                self.call(keep, a)
            self.assertEqual(self.call(lambda: [{a.min(), a.max()} for a in vars(sys).pop("kept")]), [{0}, {1}, {2}])

    def test_results_of_a_forked_child_do_not_change(self):
        a = self.call(numpy.full, 10**6, 1.0)
        gate, opener = os.pipe()
        if not (child := os.fork()):
            os.read(gate, 1)
            os._exit(int(a.max()))
        del a
        self.call(numpy.full, 10**6, 2.0)
        os.write(opener, b"x")
        self.assertEqual(os.waitpid(child, 0)[1] >> 8, 1)

    def test_retry_gets_the_original_argument(self):
        def attempt(a, mark, gate):
            a += 1
            if not os.path.exists(mark):
                os.mkdir(mark)
                await_file(gate)
                os._exit(75)  # the pool treats this status as a lost connection
            return a

        a, mark, gate = numpy.zeros(10**6), *(os.path.abspath(f"{type(self).__name__}-{name}") for name in ("mark", "gate"))
        future = self.pool.submit(attempt, a, mark, gate)
        await_file(mark)
        a[:] = 5
        os.mkdir(gate)
        self.assertTrue((future.result() == 1).all())

    def test_crash_fails_only_its_own_call(self):
        arrays = [numpy.full(10**6, i) for i in range(6)]
        futures = [self.pool.submit(lambda a: os.kill(os.getpid(), 9) if a[0] == 3 else a, a) for a in arrays]
        self.assertRaises(WorkerDied, futures.pop(3).result)
        self.assertEqual([f.result().mean() for f in futures], [0, 1, 2, 4, 5])

    def test_more_buffers_than_segments(self):
        before = len(os.listdir("/proc/self/fd"))
        with mock.patch.object(_buffers, "MAX_SEGMENTS", 20):
            echo = self.call(lambda x: x, [numpy.full(10**4, i) for i in range(100)])
        self.assertEqual([a.mean() for a in echo], list(range(100)))
        self.assertLessEqual(len(os.listdir("/proc/self/fd")), before + 20)


class SharedMemory(LargeValues, unittest.TestCase):
    def test_buffers_bypass_the_channel(self):
        self.call(int)
        with sent_sizes() as sizes, mock.patch.object(_program, "allocate", side_effect=MemoryError):
            self.assertEqual(self.call(lambda a: a, numpy.ones(10**6)).sum(), 10**6)
        self.assertLess(sum(sizes), 10**5)

    def test_memmaps_are_shared(self):
        for m in self.memmap("shared.bin"), self.memmap():
            views = m[1], m.T[::-1][0], numpy.asarray(m)[3:], numpy.ma.array(m)[2]
            list(self.pool.map(lambda view: view.__setitem__(0, -1), views))
            self.assertEqual([m[1, 0], m[0, -1], m[3, 9], m[2, 0], (m < 0).sum()], [-1, -1, -1, -1, 403])

    def test_memmaps_as_globals(self):
        script = """if True:
            import numpy, zorilla_grid
            out = numpy.memmap("global.bin", int, "w+", shape=(2, 4))
            def start(row): global own; own = row
            def fill(i): out[0, i] = own[i] = i + 1
            with zorilla_grid.Executor(1, quiet=True, initializer=start, initargs=(out[1],)) as pool:
                for i in range(4): pool.submit(fill, i).result()
            assert out.tolist() == [[1, 2, 3, 4]] * 2, out
        """
        subprocess.run([sys.executable, "-c", script], check=True)

    def test_memmap_larger_than_memory(self):
        with tempfile.NamedTemporaryFile() as f:
            f.truncate(1 << 40)
            m = numpy.memmap(f.name, "u1", "r")
            self.assertEqual(self.call(lambda x: (x[0][-1], x[0].flags.writeable, len(x)), [m[i:] for i in range(2000)]), (0, False, 2000))

    def test_python_without_memfd_create(self):
        with mock.patch.dict(vars(os)):
            vars(os).pop("memfd_create", None)
            segments = _buffers.Segments()
        self.addCleanup(segments.close)
        self.assertTrue(_buffers.is_available(segments.probe()))
        self.assertFalse(os.get_inheritable(int(os.path.basename(segments.probe()[0]))))

    def test_segments_are_reused_and_expire(self):
        segments = _buffers.Segments()
        self.addCleanup(segments.close)
        first = segments.lease(10**7).address
        second = segments.lease(10**7).address
        self.assertEqual(first[0], second[0])
        self.assertRaises(OSError, _buffers.write, first, b"late")
        _buffers.write(second, b"data")
        mapped = _buffers.read(second, 10**7)
        self.assertNotEqual(segments.lease(10**7).address[0], second[0])
        with mock.patch.object(_buffers, "SPARE_TIMEOUT", -1):
            segments.trim()
        self.assertRaises(OSError, _buffers.read, second, 4)
        self.assertEqual(mapped[:4], b"data")
        self.assertIsNone(segments.lease(1 << 50))

    def test_only_a_few_calls_are_copied(self):
        lease, paths = _buffers.Segments.lease, set()

        def record(segments, size):
            result = lease(segments, size)
            paths.add(result.address[0])
            return result

        with mock.patch.object(_buffers.Segments, "lease", record):
            list(self.pool.map(len, [numpy.empty(10**5) for _ in range(100)]))
        self.assertLess(len(paths), 20)

    def test_kill_leaves_nothing(self):
        script = """if True:
            import os, time, zorilla_grid
            def work(_): print(os.getpid()); time.sleep(1000)
            zorilla_grid.Executor(1, quiet=True).submit(work, bytes(10**7)).result()
        """
        with subprocess.Popen([sys.executable, "-c", script], stdout=subprocess.PIPE) as p:
            worker = int(p.stdout.readline())
            links = {fd: os.readlink(fd) for fd in pathlib.Path(f"/proc/{p.pid}/fd").iterdir() if fd.is_file()}
            names = [fd.stat().st_nlink for fd, link in links.items() if _buffers.SEGMENT_NAME in link and fd.stat().st_size > 10**7]
            p.kill()
        self.assertEqual(names, [0])  # the kernel frees a file without a name when its last user has exited
        while os.path.exists(f"/proc/{worker}/cwd"):
            time.sleep(0.01)


class ChannelOnly(LargeValues, unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        patch = mock.patch.object(_buffers.Segments, "probe", lambda _: ("/proc/self/fd/0", b"another host"))
        patch.start()
        cls.addClassCleanup(patch.stop)
        super().setUpClass()

    def test_large_arguments_are_sent_once(self):
        with Executor(2, quiet=True) as pool, sent_sizes() as sizes:
            for large in os.urandom(10**6), [os.urandom(1000) for _ in range(1000)]:
                self.assertEqual(set(pool.map(len, itertools.repeat(large, 50))), {len(large)})
                self.assertEqual(pool.submit(lambda x: x, large).result(), large)
        self.assertAlmostEqual(sum(sizes), 2.1e6, delta=0.1e6)

    def test_memmaps_are_read_only(self):
        self.assertRaisesRegex(ValueError, "memmap", self.call, lambda m: m[1].fill(0), self.memmap())
        with tempfile.TemporaryFile() as f:
            f.truncate(1 << 40)
            self.assertRaisesRegex(MemoryError, "slice", self.call, len, numpy.memmap(f, "u1", "r"))

    def test_full_disk(self):
        def limit_files():
            resource.setrlimit(resource.RLIMIT_FSIZE, (1 << 20, 1 << 20))

        with Executor(1, quiet=True, initializer=limit_files) as pool:
            self.assertEqual(list(pool.map(numpy.mean, [numpy.full(10**6, i) for i in range(4)])), [0, 1, 2, 3])

    def test_cache_leaves_room_on_a_small_disk(self):
        disk, size = 10**7, 10**6

        def cached(_=None):
            return sum(f.stat().st_size for f in os.scandir(os.environ["ZORILLA_CHANNEL_DIR"]))

        def shrink_disk():
            shutil.disk_usage = lambda _: types.SimpleNamespace(free=disk - cached())

        with Executor(1, quiet=True, initializer=shrink_disk) as pool, sent_sizes() as sizes:
            used = [pool.submit(cached, os.urandom(n)).result() for n in [size] * 12 + [2 * disk]]
        self.assertEqual(max(used), disk // 2)
        self.assertAlmostEqual(sum(sizes), 12 * size + 2 * disk, delta=size / 2)

    def test_false_sizes_fail_only_their_own_call(self):
        def announce(size):
            sys.stdout.buffer._channel.send("pieces", size)
            sys.stdout.buffer._channel._socket.sendall((9).to_bytes(8, "little") + bytes(9))

        for size in 1 << 62, 4:
            self.assertRaisesRegex(WorkerDied, "invalid message", self.call, announce, size)
        self.assertEqual(self.call(abs, -1), 1)


class Lifecycle(unittest.TestCase):
    def test_files_written_by_background_threads(self):
        with Executor(1, quiet=True) as pool:
            pool.submit(lambda: threading.Thread(target=threading.Event().wait).start()).result()
            gate, done = os.path.abspath("may-write"), os.path.abspath("has-written")

            def write_later():
                await_file(gate)
                pathlib.Path("late").touch()
                pathlib.Path(done).touch()

            pool.submit(lambda: threading.Thread(target=write_later).start()).result()
            pathlib.Path(gate).touch()
            await_file(done)
        self.assertTrue(os.path.exists("late"))

    def test_environment_variables_are_sent(self):
        with mock.patch.dict(os.environ, STEPS="5"), Executor(1, quiet=True) as pool:
            self.assertEqual(pool.submit(lambda: os.environ["STEPS"]).result(), "5")
            os.environ["STEPS"] = "6"
            pool._renew_environment()  # as each Parallel of joblib does
            self.assertEqual(pool.submit(lambda: os.environ["STEPS"]).result(), "6")

    def test_interrupt(self):
        script = """if True:
            import time, zorilla_grid
            with zorilla_grid.Executor(1, quiet=True) as pool:
                def work(i): print("runs"); sum(range(10**15))  # holds the interpreter's lock
                try:
                    list(pool.map(work, range(100)))
                except KeyboardInterrupt:
                    print(pool.submit(str, "continued").result(), flush=True)
                list(pool.map(work, range(100)))
        """
        pipes = {"stdout": subprocess.PIPE, "stderr": subprocess.PIPE, "text": True}
        signal.signal(signal.SIGINT, signal.default_int_handler)  # otherwise the child could inherit an ignored SIGINT
        with subprocess.Popen([sys.executable, "-c", script], start_new_session=True, **pipes) as p:
            for line in "runs\n", "continued\n", "runs\n":
                self.assertEqual(p.stdout.readline(), line)
                if line == "runs\n":
                    os.killpg(p.pid, signal.SIGINT)  # as a terminal does
            self.assertIn("KeyboardInterrupt", p.communicate(timeout=100)[1])

    def test_invalid_options(self):
        self.assertRaises(TypeError, Executor, gpu=1)
        for options, text in ({"memory": "much"}, "--memory"), ({"gpus": 60}, "GPU"), ({"initializer": lambda: 1 / 0}, "initializer"):
            with self.subTest(options), self.assertRaisesRegex(BrokenPool, text), Executor(quiet=True, **options) as pool:
                pool.submit(int).result()


if __name__ == "__main__":
    unittest.main()
