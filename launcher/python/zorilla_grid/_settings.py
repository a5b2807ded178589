"""Finds the state outside __main__ that the user's program has set up, so that workers can do the same."""

import ast
import collections
import contextlib
import functools
import logging
import os
import pickle
import re
import site
import sys
import sysconfig
import threading
import time
import tokenize
import types
import warnings

from ._contents import SCALARS, Contents

IMMUTABLE = tuple, frozenset, os.PathLike, type, types.FunctionType, types.BuiltinFunctionType
MAX_PLAIN = 1000  # limit on the elements of a plain value
MAIN_GUARDS = [ast.dump(ast.parse(test, mode="eval").body) for test in ("__name__ == '__main__'", "'__main__' == __name__")]

# The settings of common libraries. A row has a module, an expression that reads a setting, and a statement that
# sets it to v. In both, m is the module. A false value is not sent, so that the workers need not import the module.
LIBRARIES = (
    ("sys", "m.getrecursionlimit()", "m.setrecursionlimit(v)"),
    ("sys", "[m.get_int_max_str_digits()]", "m.set_int_max_str_digits(*v)"),
    ("csv", "m.field_size_limit()", "m.field_size_limit(v)"),
    ("decimal", "m.getcontext()", "m.setcontext(v)"),
    ("locale", "{c: m.setlocale(c) for c in (m.LC_COLLATE, m.LC_NUMERIC, m.LC_TIME) if m.setlocale(c) != 'C'}", "for c in v: m.setlocale(c, v[c])"),
    ("numpy", "m.geterr() != dict(divide='warn', over='warn', under='ignore', invalid='warn') and m.geterr()", "m.seterr(**v)"),
    ("numpy", "(o := m.get_printoptions()) and (o['precision'], o['threshold'], o['suppress']) != (8, 1000, False) and o", "m.set_printoptions(**v)"),
    ("mpmath", "m.mp.prec != 53 and m.mp.prec", "m.mp.prec = v"),
    ("pandas._config.config", "{k: m.get_option(k) for k, o in m._registered_options.items() if k not in m._deprecated_options and m.get_option(k) != o.defval}", "for k in v: m.set_option(k, v[k])"),
    ("sklearn", "m.get_config() != m._config._global_config and m.get_config()", "m.set_config(**v)"),
    ("matplotlib", "{k: x for k, x in dict.items(m.rcParams) if x != dict.get(m.rcParamsOrig, k) and k not in ('backend', 'interactive')}", "m.rcParams.update(v)"),
    ("torch", "m.get_default_dtype() != m.float32 and m.get_default_dtype()", "m.set_default_dtype(v)"),
)


@functools.lru_cache(None)
def _is_installed(path):
    directories = sysconfig.get_path("stdlib"), *site.getsitepackages(), os.path.dirname(__file__)
    return "site-packages" in path or path.startswith(tuple(os.path.join(directory, "") for directory in directories))


def _file(module):
    """Returns the path of a module. It avoids getattr, which would load a lazy module."""
    path = object.__getattribute__(module, "__dict__").get("__file__") if issubclass(type(module), types.ModuleType) else None
    return path if isinstance(path, str) else ""


def _relative(path, start=os.curdir):
    """Returns a path relative to start, with the slashes that workers need."""
    with contextlib.suppress(ValueError):  # the path is on another drive
        path = os.path.relpath(path, start)
    return path.replace(os.sep, "/")


def is_library(module):
    """Returns whether a module is installed, as opposed to the user's own."""
    return module is not None and module is not sys.modules["__main__"] and (not _file(module).endswith(".py") or _is_installed(_file(module)))


def is_plain(value, with_instances=True):
    """Returns whether a value is small, and consists of scalars. An absolute path is not plain, because hosts differ in those."""
    pending = [value]
    for value in pending:
        kind = type(value)
        if kind in (list, tuple, set, frozenset, dict) and len(pending) + len(value) <= MAX_PLAIN:
            pending += [*value, *value.values()] if kind is dict else value
        elif kind is str and os.path.isabs(value):
            return False
        elif kind not in SCALARS:
            is_record = kind.__name__.endswith("Namespace") or not is_library(sys.modules.get(kind.__module__, sys))
            if not with_instances or not is_record or not hasattr(value, "__dict__") or issubclass(kind, type):
                return False
            pending.append(vars(value))
    return True


def _read(path):
    """Returns the text of a Python file, or an empty string if it is missing or invalid."""
    with contextlib.suppress(OSError, SyntaxError, ValueError), tokenize.open(path) as f:
        text = f.read()
        compile(text, path, "exec", ast.PyCF_ONLY_AST)
        return text
    return ""


def _preamble():
    """Returns the text of the script before the if __name__ == "__main__" that is running. It is empty if there is none."""
    main, frame, line = sys.modules["__main__"], sys._current_frames().get(threading.main_thread().ident), 0
    while frame:
        if frame.f_globals is vars(main) and frame.f_code.co_name == "<module>":
            line = frame.f_lineno
        frame = frame.f_back
    text = _read(_file(main))
    for node in ast.parse(text).body:
        if isinstance(node, ast.If) and ast.dump(node.test) in MAIN_GUARDS and node.lineno <= line <= node.end_lineno:
            return "\n".join(text.split("\n")[: node.lineno - 1])
    return ""


def _libraries(one_worker):
    """Returns the settings of libraries. Each is a module's name, a statement, and the pickle of the statement's v."""
    import cloudpickle

    rows = list(LIBRARIES)
    if one_worker:  # with several workers, equal states would repeat the same numbers
        rows.append(("numpy.random", "m.get_state()", "m.set_state(v)"))
    found = []
    for name, expression, statement in rows:
        with contextlib.suppress(Exception):  # the module is not imported, or its version lacks the setting
            if value := eval(expression, {"m": sys.modules[name]}):
                found.append((name, statement, cloudpickle.dumps(value)))

    for action, message, category, module, line in reversed(warnings.filters):
        if category.__module__ == "builtins" or action == "error":  # others are not worth the import of a library
            value = action, getattr(message, "pattern", message or ""), category, getattr(module, "pattern", module or ""), line
            found.append(("warnings", "m.filterwarnings(*v)", cloudpickle.dumps(value)))

    for logger in (logging.root, *logging.root.manager.loggerDict.values()):
        if isinstance(logger, logging.Logger) and (logger.level or logger.handlers):
            with contextlib.suppress(Exception):  # a formatter cannot be pickled
                found.extend(("logging", statement, cloudpickle.dumps((logger.name, *value))) for statement, value in _logger(logger))
    return found


def _logger(logger):
    """Yields statements and their values that set up a logger. v[0] will be its name."""
    find = "logger = m.root if v[0] == 'root' else m.getLogger(v[0]); "
    yield find + "logger.setLevel(v[1]); logger.propagate = v[2]", (logger.level, logger.propagate)
    if is_library(sys.modules.get(logger.name.partition(".")[0])):  # the library adds its own handlers
        return

    yield find + "logger.handlers[:] = [h for h in logger.handlers if type(h) is not m.StreamHandler and not isinstance(h, m.FileHandler)]", ()
    add = "; h.setLevel(v[1]); h.setFormatter(v[2]); logger.addHandler(h)"
    for h in logger.handlers:
        if isinstance(h, logging.FileHandler):  # only this process rotates the file
            yield find + "h = m.FileHandler(v[3], 'a', v[4], True)" + add, (h.level, h.formatter, _relative(h.baseFilename), h.encoding)
        elif type(h) is logging.StreamHandler and h.stream in (sys.stdout, sys.stderr):
            yield find + "h = m.StreamHandler(getattr(m.sys, v[3]))" + add, (h.level, h.formatter, "stdout" if h.stream is sys.stdout else "stderr")


def program(directory, one_worker, with_settings):
    """Returns a description of the running program, for _main.Main. directory is the one in which the workers start."""
    main = sys.modules["__main__"]
    settings = _libraries(one_worker) if with_settings else []
    if os.getcwd() != directory:
        settings.insert(0, ("os", "m.chdir(v)", pickle.dumps(_relative(os.getcwd(), directory))))
    return {
        "file": os.path.isfile(_file(main)) and os.path.abspath(_file(main)),
        "package": getattr(main, "__package__", None),
        "argv": list(sys.argv),
        "preamble": _preamble() if with_settings else "",
        "settings": settings,
    }


def add_hint(error):
    """Adds a hint to the exception of a call, if it is about a module, a file or a global that only this program has."""
    if type(error) is ModuleNotFoundError and _file(module := sys.modules.get(str(error.name).partition(".")[0])):
        path = os.path.dirname(_file(module)) if hasattr(module, "__path__") else _file(module)
        if is_library(module):
            error.msg += "\nhint: run this program in a virtual environment, which is sent to the workers"
        else:
            error.msg += f"\nhint: only the project's files are sent to the workers; add Executor(input=[{_relative(path)!r}])"
    elif type(error) is FileNotFoundError and os.path.isabs(path := str(error.filename)) and os.path.exists(path):
        error.strerror = f"{error.strerror}\nhint: the worker's host lacks this path; use a relative path in the project instead of"
    elif type(error) is FileNotFoundError and "\\" in (path := str(error.filename)) and os.path.exists(path):
        error.strerror = f"{error.strerror}\nhint: the worker's host runs Linux; use pathlib.Path or forward slashes instead of"
    elif type(error) is NameError or type(error) is AttributeError and "__main__" in str(error):
        for name in re.findall(r"'(\w+)'", str(error)):
            if name in vars(sys.modules["__main__"]):
                error.args = (f"{error}\nhint: a worker gets only the globals that a call's code names; add a line with {name} to the function",)
                return


def _modified(path):
    with contextlib.suppress(OSError):
        return os.stat(path).st_mtime_ns
    return 0


def _assigned_globals(function):
    """Yields the names that a function declares global, and those whose items it assigns."""
    for node in ast.walk(function):
        if isinstance(node, ast.Global):
            yield from node.names
        elif isinstance(node, ast.Subscript) and isinstance(node.ctx, ast.Store) and isinstance(node.value, ast.Name):
            yield node.value.id


class _Source:
    """The names that the source of one of the user's modules assigns at import. NAME.ATTRIBUTE is an attribute of a class."""

    def __init__(self, module):
        self.spec, self._path = vars(module).get("__spec__"), _file(module)
        self._stamp = _modified(self._path)
        compiled = not sys.dont_write_bytecode and _modified(vars(module).get("__cached__") or "")
        self._is_newer = bool(compiled) and compiled < self._stamp < time.time_ns()  # it was edited after the import
        self.literals = {}  # the constants that are assigned to each name
        self.computed = set()  # the names that get any other value; * stands for an import of all names
        self.changed = set()  # the names that the program has changed
        self.setters = {}  # the globals that each function assigns, by its name
        tree = ast.parse(_read(self._path))
        self._scan(tree, "")

        self.foreign = []  # each use of a global of another of the user's modules: that module, the name, and whether it assigns
        for node in ast.walk(tree):
            other = vars(module).get(getattr(node.value, "id", "")) if isinstance(node, ast.Attribute) else None
            if _file(other) and not is_library(other):
                self.foreign.append((other, node.attr, isinstance(node.ctx, ast.Store)))

    def _scan(self, parent, prefix):
        for node in ast.iter_child_nodes(parent):
            targets = getattr(node, "targets", None) or [getattr(node, "target", None)]
            if isinstance(node, (ast.Assign, ast.AnnAssign)) and all(isinstance(target, ast.Name) for target in targets):
                with contextlib.suppress(ValueError, TypeError):
                    for target in targets:
                        value = ast.literal_eval(node.value)
                        self.literals.setdefault(prefix + target.id, []).append(value)
                    continue
            if isinstance(node, ast.Name) and isinstance(node.ctx, ast.Store):
                self.computed.add(prefix + node.id)
            elif isinstance(node, ast.alias):
                self.computed.add(prefix + (node.asname or node.name.partition(".")[0]))
            elif isinstance(node, (ast.FunctionDef, ast.AsyncFunctionDef, ast.ClassDef)):
                self.computed.add(prefix + node.name)
            if isinstance(node, (ast.FunctionDef, ast.AsyncFunctionDef)):
                self.setters.setdefault(node.name, set()).update(_assigned_globals(node))
            else:
                self._scan(node, f"{prefix}{node.name}." if isinstance(node, ast.ClassDef) else prefix)

    def is_changed(self, name, value, assigned, mentioned):
        """Returns whether a value may differ from the one that an import gives. The other arguments are as in Modules."""
        last = name.rpartition(".")[2]
        if last.startswith("_") and type(value) is bool:  # such a flag records what this process has initialized
            return False
        if self._is_newer:
            return last in assigned
        if name in self.computed or "*" in self.computed and name not in self.literals:
            is_mutable = type(value) not in SCALARS and not issubclass(type(value), IMMUTABLE)
            return last in assigned or is_mutable and (last in mentioned or is_plain(value)) and self._stamp == _modified(self._path)
        try:
            return not any(type(value) is type(literal) and value == literal for literal in self.literals.get(name, ()))
        except Exception:  # such as an array in a list
            return True


def _is_class_of(module_name, value):
    return type(value) is type and value.__module__ == module_name


class Modules:
    """Watches the globals of the user's own modules."""

    def __init__(self):
        self.values = {}  # the globals and the attributes of classes, by MODULE:NAME
        self.changed = []  # the names of those that the program may have changed
        self.constant = set()  # the names of those that still equal the literal in the source
        self._sources = {}  # by module name
        self._count = 0  # of all imported modules
        self._own = []
        self._assigned = set()  # the attributes of imported objects that the main program assigns
        self._mentioned = set()  # the attributes that it uses at all, and the names that it imports or calls
        self._patched = set()  # the globals that it passes to setattr or vars
        self._set_by_modules = collections.defaultdict(set)  # the globals of a module that other modules assign, by its id
        self._used_by_modules = collections.defaultdict(set)  # those that they read or call
        self.reassigned = set()  # the globals that the main program may have assigned since the previous check
        self.loop_variables = set()  # the globals that the main program's for statements assign
        self._inputs = None  # what the latest classification depended on, apart from the next two
        self._namespaces = []  # the Contents of the modules, and those of their classes
        self._mutable = []  # the source, name, value and assigned names of each unchanged value that can change in place
        self._parts_read = 0  # of the main program: its cells, or 1 for a script

    def check(self, main):
        """Updates values and changed. main has the globals of the main program."""
        if self._count != len(sys.modules):
            self._count = len(sys.modules)
            self._own = [(name, m) for name, m in list(sys.modules.items()) if m is not None and not is_library(m) and m is not sys.modules["__main__"]]
        self.reassigned = self._read_program(main)

        inputs = self._count, self._parts_read, [id(main.get(name)) for name in self._patched]
        if inputs != self._inputs or not self._is_unchanged():
            self._inputs = inputs
            self._classify(main)

    def _is_unchanged(self):
        if not all(contents.is_unchanged() for contents in self._namespaces):
            return False
        return not any(source.is_changed(name, value, assigned, self._mentioned) for source, name, value, assigned in self._mutable)

    def _classify(self, main):
        """Sets values, changed and constant."""
        self.values, self.changed, self.constant = {}, [], set()
        self._mutable = []
        self._namespaces = [Contents(vars(module) for _, module in self._own)]
        classes = (value for prefix, module in self._own for value in list(vars(module).values()) if _is_class_of(prefix, value))
        self._namespaces.append(Contents(map(vars, classes)))

        for prefix, module in self._own:
            if prefix not in self._sources or self._sources[prefix].spec is not vars(module).get("__spec__"):  # a reload makes a new spec
                self._sources[prefix] = _Source(module)
                for other, name, assigns in self._sources[prefix].foreign:
                    (self._set_by_modules if assigns else self._used_by_modules)[id(other)].add(name)

        for prefix, module in self._own:
            source = self._sources[prefix]
            entries = dict(vars(module))
            for name, value in list(entries.items()):
                if _is_class_of(prefix, value):
                    known = (key for key in list(vars(value)) if f"{name}.{key}" in source.literals or key in self._assigned)
                    entries.update((f"{name}.{key}", vars(value)[key]) for key in known)

            called = source.setters.keys() & (self._mentioned | self._used_by_modules[id(module)])
            assigned = self._assigned.union(self._set_by_modules[id(module)], *map(source.setters.get, called))
            if any(main.get(name) is module for name in self._patched):
                assigned.update(entries)
            for name, value in entries.items():
                if not name.endswith("__") and not issubclass(type(value), types.ModuleType):
                    self.values[f"{prefix}:{name}"] = value
                    if name in source.changed or source.is_changed(name, value, assigned, self._mentioned):
                        source.changed.add(name)  # workers must also see a change back
                        self.changed.append(f"{prefix}:{name}")
                        continue
                    if name in source.literals and name not in source.computed:
                        self.constant.add(f"{prefix}:{name}")
                    if type(value) not in SCALARS and not issubclass(type(value), (type, types.FunctionType)):
                        self._mutable.append((source, name, value, assigned))

    def _read_program(self, main):
        """Reads the script, or the new cells of a notebook. Returns the globals that they assign outside functions."""
        texts = list(main.get("_ih") or ())[self._parts_read :]  # the history of a notebook
        if not texts and not self._parts_read:
            texts = [_read(_file(sys.modules["__main__"]))]
        self._parts_read += len(texts)

        stored = set()
        for text in texts:
            with contextlib.suppress(SyntaxError, ValueError):
                tree = ast.parse(text)
                outer = [node for top in tree.body if not hasattr(top, "decorator_list") for node in ast.walk(top)]
                stored.update(*(_names(target) for node in outer if isinstance(node, ast.Assign) for target in node.targets))
                self.loop_variables.update(*(_names(node.target) for node in outer if isinstance(node, ast.For)))
                for node in ast.walk(tree):
                    if isinstance(node, (ast.Attribute, ast.alias)):
                        self._mentioned.add(node.name if isinstance(node, ast.alias) else node.attr)
                    if isinstance(node, ast.Attribute) and isinstance(node.ctx, ast.Store) and getattr(node.value, "id", "") != "self":
                        self._assigned.add(node.attr)
                    if isinstance(node, ast.Call) and isinstance(node.func, ast.Name):
                        self._mentioned.add(node.func.id)
                        if node.func.id in ("setattr", "vars") and node.args:
                            self._patched.add(getattr(node.args[0], "id", ""))
        return stored


def _names(target):
    return [node.id for node in ast.walk(target) if isinstance(node, ast.Name) and isinstance(node.ctx, ast.Store)]
