"""Prints the percentage of a link's rate that the arguments and results of a pool's calls fill.

The arguments are the sites file, the link's rate in bits per second, and the bytes to send in each measurement.
"""

import os
import sys
import time

import numpy
from zorilla_grid import Executor

WORKERS = 2
sites, rate, total = sys.argv[1], float(sys.argv[2]), int(sys.argv[3])


def measure(name, fn, *arguments):
    began = time.perf_counter()
    results = list(pool.map(fn, *arguments))
    print(f"{100 * 8 * total / rate / (time.perf_counter() - began):.1f} %-{name}", flush=True)
    if [r[-1] for r in results] != list(range(len(results))):
        sys.exit(f"{name}: wrong results")


with Executor(WORKERS, sites=sites, packages="none", quiet=True) as pool:
    started = set()
    while len(started) < WORKERS:
        started.update(pool.map(lambda _: time.sleep(0.2) or os.getpid(), [numpy.ones(1)] * WORKERS))
    for megabytes in 1, 100:
        length, count = megabytes * 10**6 // 8, total // (megabytes * 10**6)
        # The arrays differ, because equal ones would be sent only once.
        measure(f"arguments-{megabytes}MB", lambda a: a[-1:], [numpy.full(length, float(i)) for i in range(count)])
        measure(f"results-{megabytes}MB", numpy.full, [length] * count, map(float, range(count)))
