"""Adjusts Python's output for a worker, and then runs the sitecustomize module that this file hides.

Every Python of a worker imports this file, so it must be valid in Python 2 too.
"""

import os
import sys

if sys.version_info >= (3, 7) and os.environ.get("PYTHONUNBUFFERED") == "zorilla":
    import _zorilla_output

    try:  # noqa: SIM105 (importing contextlib would delay every start)
        _zorilla_output.buffer_streams()
    except (OSError, ValueError):  # a .pth file has closed or detached a stream
        pass

sys.path[:] = [path for path in sys.path if path != os.path.dirname(__file__)]
this = sys.modules.pop(__name__)  # Python 2 would clear the globals of a module without a reference

# If there is no other module of this name, the error tells the module site so.
import sitecustomize  # type: ignore[import-not-found, unused-ignore]  # noqa: E402, F401
