"""The joblib backend "zorilla", which scikit-learn can use too."""

import threading

import joblib
from joblib.parallel import AutoBatchingMixin, ParallelBackendBase

from ._calls import Call
from ._executor import Executor

_pools = {}  # open pools by their options; later Parallel blocks reuse them and their machines
_lock = threading.Lock()


def register():
    if hasattr(joblib, "parallel_config"):  # 1.3 and later
        joblib.register_parallel_backend("zorilla", Backend)


class _Pool(Executor):
    _sends_settings = False  # as in joblib's own backend


class Backend(AutoBatchingMixin, ParallelBackendBase):
    """Passes the keywords of parallel_config to Executor. executor=POOL selects an existing pool."""

    supports_retrieve_callback = True
    default_n_jobs = -1

    def __init__(self, nesting_level=None, executor=None, **options):
        super().__init__(nesting_level=nesting_level)
        self._executor, self._options = executor, options
        self._futures = set()
        self._first = True  # the next call is the first of a Parallel

    def _pool(self):
        with _lock:
            if self._executor is None:
                key = repr(sorted(self._options.items()))
                if key not in _pools or _pools[key]._broken:
                    _pools[key] = _Pool(**self._options)
                self._executor = _pools[key]
        return self._executor

    def effective_n_jobs(self, n_jobs):
        if n_jobs == 0:
            raise ValueError("n_jobs == 0 in Parallel has no meaning")
        if n_jobs is None or n_jobs < 0:
            return max(2, self._pool()._width() + 1 + (n_jobs or -1))  # with 1, joblib would run the calls locally
        return n_jobs

    def start_call(self):
        self._first = True

    def submit(self, func, callback=None):
        pool, first, self._first = self._pool(), self._first, False
        if first:
            pool._renew_environment()  # an earlier Parallel block may have opened the pool
        # The calls of one Parallel do not depend on each other, so their files need not go to the other workers yet.
        future = pool._submit([Call(func, (), {})], dependent=first)[0]
        self._futures.add(future)
        future.add_done_callback(self._futures.discard)
        if callback:
            future.add_done_callback(callback)
        return future

    apply_async = submit  # the method's name before joblib 1.5

    def retrieve_result_callback(self, future):
        return future.result()

    def terminate(self):
        self.reset_batch_stats()

    def abort_everything(self, ensure_ready=True):
        self._pool()._abort(self._futures.copy())
