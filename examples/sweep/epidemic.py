"""Simulates an epidemic, and prints the fraction of people who were infected.

A thousand people meet at random, and one of them is ill. Each ill person infects about --r0
others and then recovers. An epidemic can end early by chance, so the results vary widely.
"""

import argparse
import random

args = argparse.ArgumentParser(description=__doc__)
args.add_argument("--r0", type=float, default=1.5)
args.add_argument("--seed", type=int, default=1)
args = args.parse_args()

people, meetings = 1000, 10
chance = random.Random(args.seed)
ill, reached = 1, 1
while ill:
    well = people - reached
    met = 1 - (1 - args.r0 / meetings / people) ** (ill * meetings)
    ill = sum(chance.random() < met for _ in range(well))
    reached += ill

print(reached / people)
