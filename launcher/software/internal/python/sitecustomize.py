# Workers that use an environment in place import this file as sitecustomize. It makes the editable packages of
# the project refer to the worker's own copy of the project.
import os
import sys


def relocate(project, copy):
    def moved(path):
        real = os.path.realpath(path)
        if (real + os.sep).startswith(os.path.realpath(sys.prefix) + os.sep) or not (real + os.sep).startswith(project + os.sep):
            return path
        return copy + real[len(project):]

    explicit = os.environ.get("PYTHONPATH", "").split(os.pathsep)
    sys.path[:] = [path if path in explicit or not os.path.exists(moved(path)) else moved(path) for path in sys.path]
    for name, module in list(sys.modules.items()):
        if name.startswith("__editable__") and hasattr(module, "MAPPING"):  # setuptools
            paths = module.MAPPING
            for places in getattr(module, "NAMESPACES", {}).values():
                places[:] = map(moved, places)
        elif name == "editables.redirector":  # hatchling and pdm-backend
            paths = module.RedirectingFinder._redirections
        else:
            continue
        paths.update({key: moved(path) for key, path in paths.items()})


sys.path[:] = [path for path in sys.path if path != os.path.dirname(__file__)]
if "ZORILLA_PROJECT" in os.environ and "ZORILLA_SCRATCH" in os.environ:
    relocate(os.path.realpath(os.environ["ZORILLA_PROJECT"]), os.environ["ZORILLA_SCRATCH"])

# Run the environment's own sitecustomize, which this file hides.
this = sys.modules.pop(__name__)
try:
    import sitecustomize  # noqa: F401
except ImportError as error:
    if error.name != __name__:
        raise
finally:
    sys.modules.setdefault(__name__, this)
