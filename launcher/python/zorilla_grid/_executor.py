"""Executor, the public interface of the pool."""

import atexit
import collections
import concurrent.futures
import contextlib
import itertools
import json
import os
import sys
import threading
import time
import weakref

from . import _settings
from ._calls import BrokenPool, Call, WriteError
from ._globals import Globals
from ._outcome import Outcome
from ._scheduler import FIRST_WORKERS, Scheduler

# Flags of "zorilla run" and "zorilla up" that Executor accepts as keyword arguments.
OPTIONS = frozenset(
    "site sites set session new cores gpus memory disk walltime idle max_cost upload_limit listen lease pilot "
    "dir input env packages with with_ build image sandbox allow_network allow_shell bind guests "
    "trust_guests trust_workers entrypoint quiet verbose".split()
)

_schedulers = weakref.WeakSet()
_exiting = False
if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_schedulers.clear)


@atexit.register
def _finish_all():
    global _exiting
    _exiting = True
    for scheduler in list(_schedulers):
        if isinstance(getattr(sys, "last_value", None), KeyboardInterrupt):
            scheduler.post("abort", None)
        scheduler.post("shutdown", False)
        scheduler.thread.join()


def _flags(options):
    for name, value in options.items():
        if name not in OPTIONS:
            raise TypeError(f"Executor() got an unexpected keyword argument {name!r}")
        flag = "--" + name.rstrip("_").replace("_", "-")
        if name == "set" and isinstance(value, dict):
            value = [_setting(key, one) for key, one in value.items()]
        if value is True:
            yield flag
        elif value is not None and value is not False:
            yield from (f"{flag}={one}" for one in (value if isinstance(value, (list, tuple)) else [value]))


def _setting(key, value):
    """Returns the argument of --set for one item of a dictionary."""
    if isinstance(value, (str, bool, list, tuple)):
        value = json.dumps(value, ensure_ascii=False, default=str)  # this is also valid TOML
    return f"{key}={value}"


def _initial_environment():
    """Returns the variables that this process started with. Only Linux reports those, so elsewhere it returns the current ones."""
    if sys.platform == "linux":
        with contextlib.suppress(OSError), open("/proc/self/environ", "rb") as f:
            return {os.fsdecode(entry) for entry in f.read().split(b"\0")}
    return {f"{name}={value}" for name, value in os.environ.items()}


_INITIAL_ENVIRONMENT = _initial_environment()
_NOTEBOOK_VARIABLES = ("MPLBACKEND=module:", "JPY_", "PAGER=", "GIT_PAGER=", "CLICOLOR", "FORCE_COLOR=")  # set by a notebook's kernel


def _changed_variables():
    """Returns the variables, as K=V, that this program has set."""
    entries = {f"{name}={value}" for name, value in list(os.environ.items())} - _INITIAL_ENVIRONMENT
    return sorted(entry for entry in entries if not entry.startswith(_NOTEBOOK_VARIABLES))


def _await(future, deadline):
    """Waits for a future one second at a time.

    A single long wait would miss a Ctrl-C that arrived just before it, and on Windows every Ctrl-C.
    """
    while deadline - time.monotonic() > 1:
        with contextlib.suppress(concurrent.futures.TimeoutError):
            return future.exception(1)
    return future.exception(deadline - time.monotonic())


def _chunks(items, size):
    while chunk := list(itertools.islice(items, size)):
        yield chunk


def _flatten(chunks):
    """Yields the items of the lists from a generator, and keeps no reference to an item that it has yielded."""
    with contextlib.closing(chunks):
        for chunk in chunks:
            chunk.reverse()
            while chunk:
                yield chunk.pop()


class Executor(concurrent.futures.Executor):
    """Runs calls in one Python process for each slot of your machines.

    Without site or sites, the pool uses the running session (see "zorilla up"), or else the sites file, or
    else this machine. Each process starts in its own copy of the project, with the packages of this environment.

    max_workers limits the number of processes. By default there is one for each slot, and 64 cores are
    requested from a scheduler. initializer(*initargs) runs once in each process. A process is replaced after
    max_tasks_per_child calls. mp_context is ignored.

    Other keywords are flags of "zorilla run", such as site=["lab", "das"], gpus=1, memory="4GB",
    env=["TOKEN"] or max_cost=5. with_=["r-base"] stands for --with r-base.
    set={"queue": "long"} or set=["das.cores=16"] overrides keys of the sites file.
    trust_guests=True also runs calls at the session's guests, each of which can then run code on this machine.
    A sandbox requires trust_workers=True, because the result of a call can run code in this program.

    If a host dies, its calls run again. A call that exits its process raises WorkerDied. After a module of the
    project is edited, the next call runs in new processes with the new files.

    With several hosts, a call that fails may run again on another one, because its host may be broken.
    A broken host is paused, and a warning names it.

    A call sees the project's files as they were when it was submitted, or newer. Its changes to files are
    applied on this machine before its result is returned. The call raises WriteError if that is impossible:
    if the file was changed concurrently, or was written by an absolute path on another machine.

    Workers get the variables that this program has set in os.environ before its first call. Variables
    that contain secrets or absolute paths are sent to remote sites only if env lists them.
    """

    _sends_settings = True

    def __init__(self, max_workers=None, mp_context=None, initializer=None, initargs=(), *, max_tasks_per_child=None, **options):
        if max_workers is not None and max_workers <= 0:
            raise ValueError("max_workers must be greater than 0")
        if max_tasks_per_child is not None and max_tasks_per_child <= 0:
            raise ValueError("max_tasks_per_child must be greater than 0")
        if initializer is not None and not callable(initializer):
            raise TypeError("initializer must be a callable")
        if "ZORILLA_CHANNEL_DIR" in os.environ:
            raise RuntimeError('a worker cannot open a pool\nhint: create the Executor under if __name__ == "__main__":')
        flags = list(_flags(options)) + ([f"--workers={max_workers}"] if max_workers else [])
        self._max_workers = max_workers
        self._lock = threading.Lock()
        self._closed = False
        self._directory = os.getcwd()
        self._initializer = Call(initializer, initargs, {}) if initializer else Call(int, (), {})
        self._cells = None  # the number of cells that the notebook had run at the latest call; 0 in a script
        self._globals = Globals(self._sends_settings, max_workers == 1)
        self._scheduler = Scheduler(flags, max_workers, max_tasks_per_child, self._globals)
        _schedulers.add(self._scheduler)
        weakref.finalize(self, self._scheduler.post, "shutdown", False).atexit = False

    def submit(self, fn, /, *args, **kwargs):
        return self._submit([Call(fn, args, kwargs)])[0]

    def map(self, fn, *iterables, timeout=None, chunksize=1, buffersize=None):
        """Works like ProcessPoolExecutor.map. Each chunk is one call of the pool. Ctrl-C also stops the running calls."""
        if buffersize is not None and not isinstance(buffersize, int):
            raise TypeError("buffersize must be an integer or None")
        if chunksize < 1 or buffersize is not None and buffersize < 1:
            raise ValueError("chunksize and buffersize must be >= 1")
        deadline = float("inf") if timeout is None else time.monotonic() + timeout
        memo = None if buffersize else {}  # the caller may change an argument between two results
        ended = threading.Condition()

        is_chunk = chunksize > 1
        arguments = zip(*iterables)
        if is_chunk:
            arguments = zip(_chunks(arguments, chunksize))
        calls = (Call(fn, args, {}, memo, Outcome(ended), is_chunk) for args in arguments)
        futures = collections.deque(self._submit(list(itertools.islice(calls, buffersize))))
        results = self._results(futures, calls, deadline)
        return _flatten(results) if is_chunk else results

    def shutdown(self, wait=True, *, cancel_futures=False):
        with self._lock:
            self._closed = True
            self._scheduler.post("shutdown", cancel_futures)
        if wait:
            try:
                self._scheduler.thread.join()
            except KeyboardInterrupt:
                self._abort(None)
                raise
            lost, self._scheduler.lost = self._scheduler.lost, []
            if lost:
                raise WriteError("\n".join(lost))

    def __exit__(self, kind, value, traceback):
        if isinstance(value, KeyboardInterrupt):
            self._abort(None)
        self.shutdown()

    @property
    def _broken(self):
        return self._scheduler.broken

    def _submit(self, calls, dependent=True):
        with self._lock:
            if self._closed or _exiting:
                raise RuntimeError("cannot schedule new futures after shutdown")
            if self._broken:
                raise BrokenPool(self._broken)
            snapshot = self._globals.snapshot()
            self._set_up(snapshot)
            for call in calls:
                call.snapshot = snapshot
            self._scheduler.post("calls", calls, dependent)
        return [call.future for call in calls]

    def _set_up(self, snapshot):
        """Describes the program at its first call, which is when ProcessPoolExecutor starts its processes.

        A notebook is described again at the first call of each cell.
        """
        cells = len(snapshot[0].get("_ih", ()))
        if cells == self._cells:
            return
        setup = _settings.program(self._directory, self._max_workers == 1 and not cells, self._sends_settings)
        initializer, self._initializer, self._cells = self._initializer, None, cells
        if initializer:
            initializer.snapshot = snapshot
        self._renew_environment()
        self._scheduler.post("setup", setup, initializer)

    def _results(self, futures, more, deadline):
        try:
            while futures:
                _await(futures[0], deadline)
                for call in itertools.islice(more, 1):
                    futures.extend(self._submit([call]))
                yield futures.popleft().result()
        except KeyboardInterrupt:
            self._abort(set(futures))
            raise
        finally:
            for future in futures:
                future.cancel()

    def _renew_environment(self):
        self._scheduler.post("environment", _changed_variables())

    def _abort(self, futures):
        self._scheduler.post("abort", futures)

    def _width(self):
        """Returns how many calls can run concurrently, counting the pilots that schedulers have yet to start."""
        self._scheduler.has_status.wait()
        status = self._scheduler.status or {"slots": 0, "local": True}
        return self._max_workers or max(status["slots"], (os.cpu_count() or 1) if status["local"] else FIRST_WORKERS)
