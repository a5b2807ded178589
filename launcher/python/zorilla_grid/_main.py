"""The lasting __main__ of a worker. This is the worker's side; _globals.py is the pool's, and explains bindings."""

import __future__
import ast
import builtins
import functools
import importlib
import io
import operator
import os
import pathlib
import pickle
import random
import sys
import types

import _buffers  # a worker imports this module from the directory of its script

_OWN = object()  # stands for a value that the worker has made itself, or lacks


class _Missing:
    """Stands for a global that could not be sent. Many calls can reach such a global, but never use it."""

    def __init__(self, error, misuses):
        object.__setattr__(self, "state", (error, misuses))

    def _fail(self, *args, **keywords):
        error, misuses = object.__getattribute__(self, "state")
        misuses.append(error)
        raise error.with_traceback(None)

    __getattribute__ = __setattr__ = __call__ = __bool__ = __eq__ = __hash__ = __repr__ = __len__ = _fail
    __iter__ = __next__ = __getitem__ = __setitem__ = __contains__ = __enter__ = __exit__ = _fail


def _contents(value):
    """Returns what a value directly contains, for a later comparison by identity."""
    if type(value) is _Missing:
        return []
    if type(value) is dict:
        return [*value, *value.values()]
    return list(value) if type(value) in (list, set) else list(getattr(value, "__dict__", {}).values())


class Main:
    def __init__(self, program, root):
        """program is the result of _settings.program, and root is the worker's copy of the project."""
        self._module = types.ModuleType("__main__")
        self._globals = vars(self._module)
        self._globals.update(__package__=program["package"], __builtins__=builtins)
        if program["file"]:
            self._module.__file__ = os.path.join(root, program["file"])
        sys.argv[:] = program["argv"]
        self._worker = sys.modules["__main__"]  # keeps that module alive
        sys.modules["__main__"] = sys.modules["__mp_main__"] = self._module
        self._loaded = {}  # the version and the value of each binding, by name
        self._cycles = {}  # the cycle of each binding, by name
        self._misuses = []  # the errors that _Missing values have raised in the current call
        self._script = {}  # the globals that the script's own statements have made
        self._initialized = set()  # the globals that the initializer has changed; they ignore new versions
        self._roots = root, program["root"]  # of the project, here and on the user's machine
        self._pickler = None
        self.line = 0  # of the statement that run_preamble has reached

    def run_preamble(self, text):
        """Runs the start of the script, as a process of multiprocessing does. It raises the exception of a failed statement."""
        if not text:
            return
        flags, path = 0, self._module.__file__
        search_path, environment, directory = list(sys.path), dict(os.environ), os.getcwd()
        self._globals["__name__"] = "__mp_main__"
        for statement in ast.parse(text).body:
            self.line = statement.lineno
            code = compile(ast.Module([statement], []), path, "exec", flags, dont_inherit=True)
            flags |= code.co_flags & __future__.annotations.compiler_flag
            exec(code, self._globals)
            sys.path[:] = search_path  # the pool has translated the program's
        self._globals["__name__"] = "__main__"
        self._script = dict(self._globals)

        os.environ.update(environment)  # the program may have changed these two again after the same statements
        os.chdir(directory)

        random.seed()  # else a seed in the script would give all workers the same numbers
        if "numpy.random" in sys.modules:
            sys.modules["numpy.random"].seed()

    def apply_settings(self, settings):
        """Applies the result of _settings._libraries. Returns a message for each failure."""
        failures = []
        for name, statement, data in settings:
            try:
                exec(statement, {"m": importlib.import_module(name), "v": pickle.loads(data)})
            except ImportError:  # then no call can use the library either
                pass
            except Exception as e:
                failures.append(f"workers lack a setting of {name}: {type(e).__name__}: {e}\n  hint: set it in Executor(initializer=...)")
        return failures

    def is_new(self, binding):
        name, version = binding[:2]
        return name not in self._loaded or self._loaded[name][0] != version and name not in self._initialized

    def bind(self, binding, buffers):
        """Loads a binding. Its fields are as in _globals.Binding."""
        name, version, substitute, failure, data, place = binding
        value, cycle = _OWN, {}
        try:
            if failure:
                raise pickle.PicklingError(failure)
            if data or range(*place):
                buffers = map(buffers.__getitem__, range(*place))
                value, cycle = _Unpickler(io.BytesIO(data or next(buffers)), self._loaded, buffers=buffers).load()
            if type(cycle) is bytes:
                value, cycle = self._cycles[value][name], {}
        except Exception as e:
            value, cycle = self._replacement(name, substitute, e), {}

        if ":" in name:
            value = self._bind_in_module(name, value)
        elif name in self._initialized or name not in self._loaded and self._globals.get(name, _OWN) is not self._script.get(name, _OWN):
            value = self._globals.get(name)  # the initializer has set it, or a call has through globals()
        else:
            value = self._globals[name] = self._own_path(self._script.get(name), value)
        self._loaded[name], self._cycles[name] = (version, value), cycle

    def _replacement(self, name, substitute, error):
        """Returns the value for a binding that cannot be loaded."""
        if ":" in name:
            return _OWN
        if name in self._script and type(self._script[name]).__name__ == substitute:
            return self._script[name]
        if not isinstance(error, ImportError) and error not in self._misuses:
            hint = f"create it in the call, or with global {name} in a function that you pass as Executor(initializer=...)"
            hint += "; or define it in a module" if substitute else "; to share a value between calls, return it"
            error = pickle.PicklingError(f"the global {name} cannot be sent to the workers: {error}\nhint: {hint}")
        return _Missing(error, self._misuses)

    def _bind_in_module(self, name, value):
        """Sets a global of one of the user's modules, unless value is _OWN. Returns the global's value."""
        module, _, path = name.partition(":")
        *outer, last = path.split(".")
        try:
            owner = functools.reduce(getattr, outer, importlib.import_module(module))
            if value is not _OWN:
                setattr(owner, last, self._merge(getattr(owner, last, None), value))
            return getattr(owner, last)
        except Exception as e:  # the module is missing here, or was edited
            return _Missing(e, self._misuses) if value is _OWN else value

    def _own_path(self, own, sent):
        """Returns own if both values are paths that lead to the same file in each copy of the project. Else it returns sent."""
        if type(own) is not type(sent) or not issubclass(type(own), (str, pathlib.PurePath)):
            return sent
        here, there = self._roots
        text = str(sent)
        if not there.startswith("/"):  # the program runs on Windows
            text, there = text.replace("\\", "/"), there.replace("\\", "/")
        return own if text in (str(own).replace(root, there, 1) for root in (here, os.path.realpath(here))) else sent

    def _merge(self, old, new):
        """Returns old with the state of new if that is possible, because other objects may refer to old. Else it returns new."""
        kind = type(new)
        if type(old) is not kind or old is new:
            return new
        if kind in (list, set):
            old.clear()
            (old.extend if kind is list else old.update)(new)
        elif kind is dict:
            items = {key: self._own_path(old.get(key), value) for key, value in new.items()}
            old.clear()
            old.update(items)
        elif kind is types.SimpleNamespace or kind.__new__ is object.__new__ and hasattr(new, "__dict__") and not hasattr(kind, "__slots__"):
            self._merge(vars(old), {**vars(old), **vars(new)})
        elif kind is not object:
            return self._own_path(old, new)
        return old

    def call(self, fn, args, keywords):
        """Calls a function. It fails if the function uses a global that could not be sent, even if the function catches that error."""
        self._misuses.clear()
        result = fn(*args, **keywords)
        if self._misuses:
            raise self._misuses[0]
        return result

    def initialize(self, fn, args, keywords):
        """Runs the initializer, and records which globals it changes."""
        before = dict(self._globals)
        contents = {name: _contents(value) for name, (_, value) in self._loaded.items()}

        self.call(fn, args, keywords)

        self._initialized = {name for name, value in self._globals.items() if before.get(name, _OWN) is not value}
        for name, old in contents.items():
            value = self._loaded[name][1]
            if list(map(id, old)) != list(map(id, _contents(value))) or ":" in name and self._bind_in_module(name, _OWN) is not value:
                self._initialized.add(name)

    def dumps(self, value):
        """Works like _buffers.dumps, but refers to the program's functions and classes by name."""
        self._pickler = self._pickler or self._make_pickler()
        return _buffers.dumps(value, self._pickler)

    def _make_pickler(self):
        main = self

        class Pickler(_buffers._pickler()):
            def reducer_override(self, value):
                if issubclass(type(value), (type, types.FunctionType)) and main._is_named(value):
                    return operator.attrgetter(value.__qualname__), (main._module,)
                return super().reducer_override(value)

        return Pickler

    def _is_named(self, value):
        if value.__module__ not in ("__main__", "__mp_main__"):
            return False
        first, *path = value.__qualname__.split(".")
        candidates = (top for top in (self._loaded.get(first, (None, None))[1], self._script.get(first)) if type(top) is not _Missing)
        return any(functools.reduce(lambda outer, name: getattr(outer, name, None), path, top) is value for top in candidates)


class _Unpickler(pickle.Unpickler):
    def __init__(self, file, loaded, **options):
        super().__init__(file, **options)
        self._loaded = loaded

    def persistent_load(self, reference):
        name, _ = reference
        return self._loaded[name][1]
