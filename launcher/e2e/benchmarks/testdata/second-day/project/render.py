import random
import sys

with open(sys.argv[2], "wb") as f:
    f.write(random.Random(int(sys.argv[1])).randbytes(20_000_000))
