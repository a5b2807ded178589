# Describes this Python as JSON. The arguments are names of modules. See the type interpreter in system.go.
import sys

del sys.path[0]  # the current directory

import importlib.util
import json
import os
import sysconfig

dirs = [path for path in sys.path if os.path.basename(path) in ("site-packages", "dist-packages")]
not_installed = [sysconfig.get_path("stdlib"), sysconfig.get_path("platstdlib")]
not_installed += [os.path.abspath(path) for path in os.environ.get("PYTHONPATH", "").split(os.pathsep) if path]


def find(name):
    try:
        return importlib.util.find_spec(name)
    except (ImportError, ValueError):
        return None


def is_installed(name):
    spec = find(name)
    if spec is None:
        return False
    path = next(iter(spec.submodule_search_locations or [spec.origin or ""]))
    return path.startswith(tuple(dirs)) or os.path.isabs(path) and not path.startswith(tuple(not_installed))


installed = [name for name in sys.argv[1:] if is_installed(name)]
missing = [name for name in sys.argv[1:] if find(name) is None]
print(json.dumps({"Version": "%d.%d" % sys.version_info[:2], "Dirs": dirs, "Installed": installed, "Missing": missing}))
