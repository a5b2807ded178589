"""The pool as programs see it."""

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

from ._calls import BrokenPool, Call, WriteError
from ._scheduler import FIRST_WORKERS, Scheduler

# Flags of "zorilla run" and "zorilla up" that are keywords here.
OPTIONS = frozenset(
    "site sites set session new cores gpus memory disk walltime idle max_cost upload_limit lease pilot "
    "dir input env packages build quiet verbose".split()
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
        flag = "--in" if name == "session" else "--" + name.replace("_", "-")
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


def _first_environment():
    """Returns the variables that this process started with; without /proc, those that it has now."""
    try:
        with open("/proc/self/environ", "rb") as f:
            return {os.fsdecode(entry) for entry in f.read().split(b"\0")}
    except OSError:
        return {f"{name}={value}" for name, value in os.environ.items()}


_FIRST_ENVIRONMENT = _first_environment()
_OF_NOTEBOOK = ("MPLBACKEND=module:", "JPY_", "PAGER=", "GIT_PAGER=", "CLICOLOR", "FORCE_COLOR=")  # set by its kernel


def _set_variables():
    """Returns the variables, as K=V, that this program has set."""
    entries = {f"{name}={value}" for name, value in list(os.environ.items())} - _FIRST_ENVIRONMENT
    return sorted(entry for entry in entries if not entry.startswith(_OF_NOTEBOOK))


def _await(future, deadline):
    """Waits in steps. A wait does not see a Ctrl-C that came just before it, and on Windows sees none."""
    while deadline - time.monotonic() > 1:
        with contextlib.suppress(concurrent.futures.TimeoutError):
            return future.exception(1)
    return future.exception(deadline - time.monotonic())


class Executor(concurrent.futures.Executor):
    """Runs calls in one Python process for each slot of your machines.

    Without site or sites it uses the session that is up (see "zorilla up"), else the sites file, else this
    machine. Each process starts in its own copy of the project, with the packages of this environment.

    max_workers bounds the processes; by default there are as many as slots, and a queue is asked for 64
    cores. initializer(*initargs) runs once in each. Other keywords are flags of "zorilla run", such as
    site=["lab", "das"], gpus=1, memory="4GB", env=["TOKEN"] or max_cost=5; session="NAME" is --in.
    set={"queue": "long"} or set=["das.cores=16"] overrides keys of the sites file.

    A call whose host dies runs again. One that ends its process raises WorkerDied. When a module of the
    project was edited, the next call runs in new processes with the new files.

    A call sees the project's files as they were when it was submitted, or newer. Its changes to files are
    made here before its result is returned. If that is impossible the call raises WriteError: the file
    was changed meanwhile, or it was written by an absolute path on another machine.

    Workers get the variables that this program has set in os.environ before it opened the pool. Other
    sites get secrets and absolute paths only if env names them.
    """

    def __init__(self, max_workers=None, *, initializer=None, initargs=(), **options):
        import cloudpickle  # not at the top: the command line works without it

        if max_workers is not None and max_workers <= 0:
            raise ValueError("max_workers must be greater than 0")
        if initializer is not None and not callable(initializer):
            raise TypeError("initializer must be a callable")
        if "ZORILLA_CHANNEL_DIR" in os.environ:
            raise RuntimeError('a worker cannot open a pool; does a module do so without if __name__ == "__main__"?')
        flags = list(_flags(options)) + ([f"--workers={max_workers}"] if max_workers else [])
        self._max_workers = max_workers
        self._lock = threading.Lock()
        self._closed = False
        self._scheduler = Scheduler(flags, max_workers, initializer and cloudpickle.dumps((initializer, initargs)), _set_variables())
        _schedulers.add(self._scheduler)
        weakref.finalize(self, self._scheduler.post, "shutdown", False).atexit = False

    def submit(self, fn, /, *args, **kwargs):
        return self._submit([Call(fn, args, kwargs)])[0]

    def map(self, fn, *iterables, timeout=None, chunksize=1, buffersize=None):
        """As that of any executor. Short calls need no chunksize. Ctrl-C also ends the calls that run."""
        if chunksize < 1 or buffersize is not None and buffersize < 1:
            raise ValueError("chunksize and buffersize must be >= 1")
        deadline = float("inf") if timeout is None else time.monotonic() + timeout
        memo = None if buffersize else {}  # the caller may change an argument between two results
        calls = (Call(fn, args, {}, memo) for args in zip(*iterables))
        return self._results(collections.deque(self._submit(list(itertools.islice(calls, buffersize)))), calls, deadline)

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
            self._scheduler.post("calls", calls, dependent)
        return [call.future for call in calls]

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
        self._scheduler.post("environment", _set_variables())

    def _abort(self, futures):
        self._scheduler.post("abort", futures)

    def _width(self):
        """Returns how many calls may run at a time, now or when the queues have given their pilots."""
        self._scheduler.has_status.wait()
        status = self._scheduler.status or {"slots": 0, "local": True}
        return self._max_workers or max(status["slots"], (os.cpu_count() or 1) if status["local"] else FIRST_WORKERS)
