"""Prints the seconds that empty calls take in the pool and in dask.distributed, with the same number of processes."""

import os
import time
import warnings

from distributed import Client
from zorilla_grid import Executor

WORKERS = os.cpu_count()


def nothing(_):
    pass


def measure(name, run, arguments):
    began = time.perf_counter()
    run(arguments)
    print(f"{time.perf_counter() - began:.3f} s-{name}", flush=True)


def main():
    warnings.simplefilter("ignore")  # dask warns about large arguments
    large = [os.urandom(10**6) for _ in range(500)]
    with Executor(WORKERS, new=True, quiet=True) as pool:
        list(pool.map(time.sleep, [0.5] * WORKERS))
        for name, arguments in ("10000", range(10_000)), ("10000-same-1MB", large[:1] * 10_000), ("500-own-1MB", large):
            measure(name, lambda a: list(pool.map(nothing, a)), arguments)
    with Client(n_workers=WORKERS, threads_per_worker=1, dashboard_address=None) as dask:
        dask.gather(dask.map(nothing, range(100)))
        same = dask.scatter(large[:1], broadcast=True)  # as dask's manual advises
        for name, arguments in ("10000", range(10_000)), ("10000-same-1MB", same * 10_000), ("500-own-1MB", large):
            measure(name + "-dask", lambda a: dask.gather(dask.map(nothing, a, pure=False)), arguments)


if __name__ == "__main__":
    main()
