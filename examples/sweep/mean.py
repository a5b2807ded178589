"""Prints the mean result for each value of r0, from the table of a sweep."""

import csv
import statistics
import sys

results = {}
with open(sys.argv[1], newline="") as table:
    for task in csv.DictReader(table):
        results.setdefault(task["r0"], []).append(float(task["result"]))
for r0, fractions in results.items():
    print(r0, round(statistics.mean(fractions), 2))
