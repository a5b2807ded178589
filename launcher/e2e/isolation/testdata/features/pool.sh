# The Python pool runs calls, which can start processes of their own.
cat >calls.py <<'END'
import multiprocessing, os
from zorilla_grid import Executor
def call(data):
    with multiprocessing.Pool(2) as pool:
        return sum(pool.map(abs, [-len(data), 1])), can_list_keys()
def can_list_keys():
    try:
        return bool(os.listdir("/home/alice/.ssh"))
    except OSError:
        return False
flags = {"sandbox": bool(os.environ["LEVEL"]), "trust_workers": True, "image": os.environ["IMAGE"] or None}
with Executor(**flags) as pool:
    assert pool.submit(call, bytes(2_000_000)).result() == (2_000_001, False)
END
/usr/bin/python3 calls.py

# A result could run code in the main program, so a sandbox needs consent.
[ -n "$LEVEL" ] || exit 0
sed -i 's/"trust_workers": True, //' calls.py
/usr/bin/python3 calls.py 2>&1 | grep 'add trust_workers=True'
