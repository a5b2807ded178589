# Drives the client of examples/pool for conformance_test.go.
import json
import sys
import urllib.error

from pool import Pool


def show(e):
    return " ".join(str(e[k]) for k in ("seq", "event", "member", "site", "host", "name", "data") if k in e)


for line in sys.stdin:
    url, token_file, request, rest = line.rstrip("\n").split("\t")
    pool = Pool(url, token_file)
    try:
        if request == "events":
            after, most = map(int, rest.split())
            print("; ".join(show(e) for _, e in zip(range(most), pool.events(after))))
        else:
            print(show(pool.call(request, **json.loads(rest))))
    except urllib.error.HTTPError as e:
        print("refused", e.code)
