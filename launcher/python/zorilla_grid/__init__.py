"""A pool of Python processes on every machine you can log in to.

    from zorilla_grid import Executor

    with Executor(site=["lab", "das"]) as pool:
        results = list(pool.map(simulate, range(10_000)))

Importing this package also registers the backend "zorilla" with joblib, if that is installed.

Workers return results as pickles, and a pickle can run arbitrary code. Use only sites that you
trust with access to this machine.
"""

import importlib.util

from ._calls import BrokenPool, WorkerDied, WriteError
from ._executor import Executor

__all__ = ["BrokenPool", "Executor", "WorkerDied", "WriteError"]

if importlib.util.find_spec("joblib"):
    from . import _joblib

    _joblib.register()
