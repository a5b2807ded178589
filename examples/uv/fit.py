"""Fits a line to noisy points, and prints its slope, which would be 2 without the noise."""

import sys

import numpy

noise = numpy.random.default_rng(int(sys.argv[1]))
x = numpy.linspace(0, 1, 100)
slope, _ = numpy.polyfit(x, 2 * x + noise.normal(0, 0.1, x.size), 1)
print(round(slope, 3))
