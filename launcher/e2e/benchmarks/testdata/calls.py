"""Calls a function in a pool with one process for each core, checks the results, and prints the time.

Usage: calls.py POOL WORK CALLS BYTES. The time excludes the start of the pool and a first round with other data.
"""

import concurrent.futures
import contextlib
import functools
import os
import sys
import tempfile
import time
import warnings

import numpy

CORES = len(os.sched_getaffinity(0))


# Each pool yields two functions. The first maps a function over a list. The second is like the first, for a list
# that repeats one array.


@contextlib.contextmanager
def zorilla_pool():
    from zorilla_grid import Executor

    with Executor(CORES, new=True, quiet=True) as pool:
        yield pool.map, pool.map


@contextlib.contextmanager
def process_pool(chunksize=1):
    with concurrent.futures.ProcessPoolExecutor(CORES) as pool:
        each = functools.partial(pool.map, chunksize=chunksize)
        yield each, each


@contextlib.contextmanager
def ray_pool():
    os.environ["RAY_USAGE_STATS_ENABLED"] = "0"
    import ray

    remote = functools.cache(ray.remote)

    def each(function, arguments):
        return ray.get([remote(function).remote(a) for a in arguments])

    def shared(function, arguments):
        return each(function, [ray.put(arguments[0])] * len(arguments))

    with tempfile.TemporaryDirectory() as scratch:
        with ray.init(address="local", num_cpus=CORES, include_dashboard=False, log_to_driver=False, _temp_dir=scratch):
            yield each, shared


@contextlib.contextmanager
def dask_pool():
    from distributed import Client

    def each(function, arguments):
        if isinstance(arguments[0], numpy.ndarray):
            arguments = client.scatter(arguments, hash=False, direct=True)  # the manual advises this for large data
        return client.gather(client.map(function, arguments, pure=False), direct=True)

    def shared(function, arguments):
        return each(function, client.scatter(arguments[:1], hash=False, direct=True, broadcast=True) * len(arguments))

    with tempfile.TemporaryDirectory() as scratch:
        with Client(n_workers=CORES, threads_per_worker=1, dashboard_address=None, local_directory=scratch) as client:
            yield each, shared


POOLS = {
    "zorilla": zorilla_pool,
    "processes": process_pool,
    "chunks": functools.partial(process_pool, chunksize=100),
    "ray": ray_pool,
    "dask": dask_pool,
}


def pause(seconds):
    time.sleep(seconds)


def identity(value):
    return value


def total(array):
    """Reads every byte, so a pool that maps an array into memory pays for the pages too."""
    return int(array.sum())


def make(seed_and_size):
    """Returns an array that shares no element with that of another seed. It is cheaper to make than random data."""
    seed, size = seed_and_size
    array = numpy.arange(seed * size, seed * size + size // 8, dtype=numpy.uint64)
    array *= numpy.uint64(0x9E3779B97F4A7C15)  # spreads the bits, so that the array does not compress
    return array


def measure(pool, work, seeds, size):
    each, shared = pool
    if work == "empty":
        want = list(seeds)
        run = lambda: list(each(identity, want))
    elif work == "arguments":
        arrays = [make((seed, size)) for seed in seeds]
        want = [total(a) for a in arrays]
        run = lambda: list(each(total, arrays))
    elif work == "shared":
        array = make((seeds[0], size))
        want = [total(array)] * len(seeds)
        run = lambda: list(shared(total, [array] * len(seeds)))
    else:
        want = [total(make((seed, size))) for seed in seeds]
        run = lambda: [total(a) for a in each(make, [(seed, size) for seed in seeds])]
    began = time.perf_counter()
    got = run()
    took = time.perf_counter() - began
    if got != want:
        sys.exit(f"wrong results: got {got[:5]}..., want {want[:5]}...")
    return took


def main():
    warnings.simplefilter("ignore")
    name, work, calls, size = sys.argv[1], sys.argv[2], int(sys.argv[3]), int(sys.argv[4])
    with POOLS[name]() as pool:
        list(pool[0](pause, [0.2] * CORES))  # starts every process
        measure(pool, work, range(calls, calls + min(calls, 500)), size)
        print(f"{measure(pool, work, range(calls), size):f}s")


if __name__ == "__main__":
    main()
