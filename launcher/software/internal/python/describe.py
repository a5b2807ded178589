# Describes this Python as JSON. The arguments are names of modules. See the type interpreter in python_system.go.
import sys

del sys.path[0]  # the current directory

import importlib.util
import json
import os
import sysconfig

dirs = [path for path in sys.path if os.path.basename(path) in ("site-packages", "dist-packages")]
not_installed = [sysconfig.get_path("stdlib"), sysconfig.get_path("platstdlib")]
not_installed += [os.path.abspath(path) for path in os.environ.get("PYTHONPATH", "").split(os.pathsep) if path]


def is_installed(name):
    try:
        spec = importlib.util.find_spec(name)
    except (ImportError, ValueError):
        return False
    if spec is None:
        return False
    path = next(iter(spec.submodule_search_locations or [spec.origin or ""]))
    return path.startswith(tuple(dirs)) or os.path.isabs(path) and not path.startswith(tuple(not_installed))


print(json.dumps({"Version": "%d.%d" % sys.version_info[:2], "Dirs": dirs, "Installed": list(filter(is_installed, sys.argv[1:]))}))
