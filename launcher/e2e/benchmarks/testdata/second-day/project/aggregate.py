import glob
import sys

scores = [int(open(name).read()) for name in glob.glob(sys.argv[1] + "/**/*.score", recursive=True)]
with open("summary.txt", "w") as f:
    print(len(scores), sum(scores), file=f)
