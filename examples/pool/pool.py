"""A client for the pool, and an example of its use. To try it: zorilla run -n 3 python3 pool.py"""
import json
import os
import urllib.request


class Pool:
    def __init__(self, url, token_file):
        with open(token_file) as f:
            self.url, self.headers = url, {"Authorization": "Bearer " + f.read()}

    def call(self, request, **fields):
        """Sends a request and returns the event that it caused. Raises HTTPError if the pool rejects it."""
        with self._open(request, json.dumps(fields).encode()) as answer:
            return json.load(answer)

    def events(self, after=0):
        """Yields events until this member has left or the pool has terminated."""
        with self._open(f"events?after={after}", None) as lines:
            yield from map(json.loads, lines)

    def _open(self, path, body):
        return urllib.request.urlopen(urllib.request.Request(self.url + path, body, self.headers))


if __name__ == "__main__":
    pool = Pool(os.environ["ZORILLA_POOL"], os.environ["ZORILLA_POOL_TOKEN_FILE"])
    me = pool.call("join", closed=True)["member"]
    for e in pool.events():
        if e["event"] == "closed":  # all workers have joined
            pool.call("elect", name="leader")
        elif e["event"] == "elected" and e["member"] == me:
            print(me, "is the leader")
            break  # this worker exits, so the pool elects another
        elif e["event"] in ("left", "died"):
            print(me, "sees that", e["member"], e["event"])
