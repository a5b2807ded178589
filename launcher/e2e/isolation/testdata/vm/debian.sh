# Cloud-init starts the pilot in an appliance. The Python pool then installs its packages there, and runs calls.
echo six==1.16.0 >requirements.txt
cat >calls.py <<'END'
import os
from zorilla_grid import Executor
def call(data):
    import six
    return len(data), six.__version__, open("/proc/1/comm").read()
with Executor(image=os.environ["IMAGE"], packages="requirements.txt", max_workers=1) as pool:
    assert pool.submit(call, bytes(2_000_000)).result() == (2_000_000, "1.16.0", "systemd\n")
END
ZORILLA_BOOT_TIMEOUT=15m /usr/bin/python3 calls.py
