"""Runs CPython 3.11's own executor tests on the pool (Debian: libpython3.11-testsuite).

This file includes every test class that CPython runs for both of its executors, with these exceptions:

- Three tests of ExecutorShutdownTest write a script that imports the executor from concurrent.futures.
  They run with that one line changed.
- FailingInitializerMixin expects the initializer's exception in a log. Here it is the cause of BrokenPool,
  so the test runs without checking the log.
- The classes for ThreadPoolExecutor or ProcessPoolExecutor alone are omitted, because they read private
  attributes. ExecutorDeadlockTest also expects a crash to break the whole pool. Here only that call fails:
  see test_pool.py.
"""

import contextlib
import functools
import os
import time
import unittest

import zorilla_grid
from test import test_concurrent_futures as cpython

IMPORT = "import functools, zorilla_grid; Executor = functools.partial(zorilla_grid.Executor, quiet=True)"


def run_script(run, flag, script):
    return run(flag, script.replace("from concurrent.futures import Executor", IMPORT), PYTHONPATH=os.environ["PYTHONPATH"])


cpython.assert_python_ok = functools.partial(run_script, cpython.assert_python_ok)


class Pool(cpython.ExecutorMixin):
    executor_type = zorilla_grid.Executor
    executor_kwargs = {"quiet": True}


class StartedPool(Pool):
    """A pool whose workers have all started, for tests that measure time."""

    def setUp(self):
        super().setUp()
        seen = set()
        while len(seen) < self.worker_count:
            seen.update(self.executor.map(lambda _: time.sleep(0.2) or os.getpid(), range(self.worker_count)))


class Executor(StartedPool, cpython.ExecutorTest, cpython.BaseTestCase):
    pass


class Shutdown(Pool, cpython.ExecutorShutdownTest, cpython.BaseTestCase):
    def test_cancel_futures(self):
        self.executor.submit(int).result()  # the test expects that one call has started
        super().test_cancel_futures()


class Wait(StartedPool, cpython.WaitTests, cpython.BaseTestCase):
    pass


class AsCompleted(Pool, cpython.AsCompletedTests, cpython.BaseTestCase):
    pass


class Initializer(cpython.InitializerMixin, Pool, cpython.BaseTestCase):
    pass


class FailingInitializer(cpython.FailingInitializerMixin, Pool, cpython.BaseTestCase):
    def _assert_logged(self, message):
        return contextlib.nullcontext()


if __name__ == "__main__":
    unittest.main()
