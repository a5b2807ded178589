import random

for part in range(1, 5):
    with open(f"part-{part}.dat", "wb") as f:
        f.write(random.Random(part).randbytes(5_000_000))
