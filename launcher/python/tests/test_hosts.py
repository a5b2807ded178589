"""Tests a pool with the sites a and b, of one slot each. Without a sites file, both are this machine."""

import contextlib
import io
import os
import pathlib
import time
import unittest

from zorilla_grid import BrokenPool, Executor, WorkerDied

LONG = bool(os.environ.get("ZORILLA_LONG"))
TIMEOUT = 100


def setUpModule():
    if not os.path.exists("sites.toml"):
        pathlib.Path("sites.toml").write_text("".join(f'[site.{s}]\nurl = "local:"\nslots = 1\nsetup = ["export SITE={s}"]\n' for s in "ab"))


def site(_=None):
    return os.environ.get("SITE") or os.uname().nodename


def fail_at(broken, value, fail=lambda: open("/no/such/file")):
    print("run", value)
    if site() in broken:
        fail()
    return value


class Hosts(unittest.TestCase):
    def setUp(self):
        self.out, self.errors = io.StringIO(), io.StringIO()
        self.stack = contextlib.ExitStack()
        self.addCleanup(self.stack.close)
        self.stack.enter_context(contextlib.redirect_stdout(self.out))
        self.stack.enter_context(contextlib.redirect_stderr(self.errors))

    def open(self, *args, **options):
        return self.stack.enter_context(Executor(*args, sites="sites.toml", packages="none", quiet=True, **options))

    def await_sites(self, pool, sites="ab"):
        seen, deadline = set(), time.monotonic() + TIMEOUT
        while seen != set(sites):
            self.assertLess(time.monotonic(), deadline)
            seen.update(pool.map(site, range(50)))

    def runs(self, value):
        return self.out.getvalue().splitlines().count(f"run {value}")

    def check_map(self, pool, broken, count, **options):
        futures = [pool.submit(fail_at, broken, i, **options) for i in range(count)]
        self.assertEqual([f.result(TIMEOUT) for f in futures], list(range(count)))

    def test_one_host_runs_a_call_once(self):
        pool = self.open(site="a")
        self.assertIsInstance(pool.submit(fail_at, "a", 0).exception(TIMEOUT), FileNotFoundError)
        self.assertEqual(self.runs(0), 1)

    def test_host_breaks_and_recovers(self):
        pool = self.open()
        self.await_sites(pool)
        deadline = time.monotonic() + TIMEOUT
        while "(site a)" not in self.errors.getvalue():
            self.assertLess(time.monotonic(), deadline)
            self.check_map(pool, "a", 200)
        self.assertIn("/no/such/file", self.errors.getvalue())

        # A call that fails everywhere gets its own exception, and not that of the broken host.
        self.assertIsInstance(pool.submit(lambda: 1 / fail_at("a", 0)).exception(TIMEOUT), ZeroDivisionError)
        self.await_sites(pool)

    def test_calls_at_fault(self):
        pool = self.open()
        self.await_sites(pool)
        flaky = pool.submit(fail_at, "a", True)
        self.assertTrue(flaky.result(TIMEOUT))
        futures = [pool.submit(fail_at, "ab", i) for i in range(30)]
        self.assertEqual({type(f.exception(TIMEOUT)) for f in futures}, {FileNotFoundError})
        self.assertLessEqual(max(map(self.runs, range(30))), 2)
        self.assertIsInstance(pool.submit(os._exit, 1).exception(TIMEOUT), WorkerDied)
        self.stack.close()
        self.assertNotIn("(site ", self.errors.getvalue())

    def test_only_worker_is_on_the_broken_host(self):
        pool = self.open(1)
        self.check_map(pool, pool.submit(site).result(), 20)

    @unittest.skipUnless(LONG, "slow")
    def test_broken_from_the_start(self):
        for broken in "ab":
            for options in {}, {"fail": lambda: os._exit(1)}:
                with self.subTest(broken=broken, options=options), self.open() as pool:
                    self.check_map(pool, broken, 300, **options)

    @unittest.skipUnless(LONG, "slow")
    def test_workers_fail_to_start(self):
        for broken in "ab":
            for fail in lambda: 1 / 0, lambda: os._exit(1):
                with self.subTest(broken=broken), self.open(1, initializer=fail_at, initargs=(broken, 0, fail)) as pool:
                    self.check_map(pool, "", 5)
        with self.assertRaisesRegex(BrokenPool, "initializer"):
            self.open(initializer=fail_at, initargs=("ab", 0)).submit(int).result(TIMEOUT)

    @unittest.skipUnless(LONG, "slow")
    def test_exception_does_not_wait_for_a_long_call(self):
        pool = self.open()
        self.await_sites(pool)
        long = pool.submit(time.sleep, 1000)
        self.addCleanup(pool._abort, {long})
        self.assertIsInstance(pool.submit(int, "x").exception(TIMEOUT), ValueError)


if __name__ == "__main__":
    unittest.main()
