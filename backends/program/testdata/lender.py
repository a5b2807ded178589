"""A maker of hosts that lends machines which exist already.

Its argument is a directory with a file for each machine. Lending one renames its file.
"""
import glob, json, os, sys, time

os.chdir(sys.argv[1])
print(json.dumps({"version": 1, "can": ["hosts"]}), flush=True)
for line in sys.stdin:
    q, answer = json.loads(line), {}
    lent = sorted(glob.glob(q.get("group", "") + ".*"))
    if q["do"] == "make" and not lent:
        until = int(time.time()) + q["resources"]["walltime"]
        for name in sorted(glob.glob("free*"))[:q["count"]]:
            os.rename(name, f"{q['group']}.{until}.{name}")
    elif q["do"] == "hosts":
        answer["hosts"] = [dict(json.load(open(name)), id=name, until=int(name.split(".")[1])) for name in lent]
    elif q["do"] == "end":
        for name in filter(os.path.exists, q["ids"]):
            os.remove(name)
    print(json.dumps(dict(answer, id=q["id"])), flush=True)
