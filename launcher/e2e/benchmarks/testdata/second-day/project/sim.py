import os
import sys

import small

scale = 2
point = int(sys.argv[1])
os.makedirs("results", exist_ok=True)
with open(f"results/{point:03}.txt", "w") as f:
    print(point, scale * point, small.word, file=f)
