"""Sends the globals of the user's program to workers. This is the pool's side; _main.py is the worker's.

Each worker has a lasting __main__. A function of the program is rebuilt there, and its pickle does not contain
the globals that it uses. Each of those is pickled separately, as a binding with a version. A call lists all
bindings that it can reach, and a worker loads only the versions that are new to it. Changes that calls make
to a global therefore last until the program changes that global itself.

A binding refers to other globals by name, so that an object with two names remains one object. The name of a
global in one of the user's modules has the form MODULE:NAME.
"""

import collections
import copyreg
import dis
import functools
import hashlib
import itertools
import marshal
import operator
import pickle
import random
import re
import sys
import threading
import types
import typing
import weakref

from . import _buffers, _settings
from ._contents import SCALARS, record_value
from ._program import show

DEFINITIONS = type, types.FunctionType, type(functools.lru_cache(None)(int))
LOCKS = {type(threading.Lock()): threading.Lock, type(threading.RLock()): threading.RLock}
SPECIAL_NAME = re.compile(r"__\w+__|_+\d+")  # globals that Python or a notebook sets
LOOKUPS = frozenset(("globals", "eval", "exec"))  # code that uses one of these may use any global

_clock = itertools.count()  # orders the submissions of calls and the checks of bindings


@functools.lru_cache(4096)
def _global_names(code):
    """Returns the globals that a code object uses, and those of them that it assigns."""
    instructions = [i for i in dis.get_instructions(code) if i.opname.endswith("_GLOBAL") or i.opname == "LOAD_NAME"]
    used = frozenset(i.argval for i in instructions)
    assigned = frozenset(i.argval for i in instructions if i.opname == "STORE_GLOBAL")
    for inner in code.co_consts:
        if isinstance(inner, types.CodeType):
            used, assigned = map(operator.or_, (used, assigned), _global_names(inner))
    return used, assigned


def _is_definition(value):
    """Returns whether a value is a function or a class of the main program."""
    return issubclass(type(value), DEFINITIONS) and getattr(value, "__module__", None) == "__main__"


def _has_identity(value):
    """Returns whether a copy of a value would be another object. Pickle itself refers to imported definitions."""
    if issubclass(type(value), (*DEFINITIONS, types.ModuleType, types.BuiltinFunctionType)):
        return _is_definition(value)
    return type(value) not in SCALARS


def _library_instances(kind):
    """Returns the module and the name, by id, of the instances of a class that its library has made, such as random._inst."""
    found, name = {}, str(kind.__module__)
    while name != "builtins" and _settings.is_library(module := sys.modules.get(name)):
        found.update((id(value), (module, key)) for key, value in list(vars(module).items()) if type(value) is kind)
        name = name.rpartition(".")[0]
    return found


def _drops_state(kind):
    """Returns whether a class of the main program omits attributes from its pickles, and does not restore them."""
    return "__getstate__" in vars(kind) and _is_definition(kind) and not hasattr(kind, "__setstate__") and not hasattr(kind, "__slots__")


def _is_own_generator(value):
    numpy = sys.modules.get("numpy.random")
    kinds = (random.Random, numpy.Generator, numpy.RandomState) if numpy else random.Random
    return issubclass(type(value), kinds) and type(value) is not random.SystemRandom and id(value) not in _library_instances(type(value))


def _reduce_code(code):
    try:
        return marshal.loads, (marshal.dumps(code, 2),)  # later versions depend on reference counts
    except ValueError:  # that version lacks slices, which are constants since Python 3.14
        return operator.methodcaller("replace", co_consts=code.co_consts), (code.replace(co_consts=()),)


class _MainGlobals:
    """Stands for the globals of a worker's __main__ in a pickle."""

    def __reduce__(self):
        return vars, (sys.modules["__main__"],)


class _Cycle(BaseException):
    """A global contains itself by way of other globals. The argument is its name."""


@functools.lru_cache(None)
def _picklers():
    class ValuePickler(_buffers._pickler()):
        """Pickles the function or an argument of a call, and adds the names of the globals that it uses to needs.

        With is_code, the instances that belong to libraries are sent by reference. In an argument they are
        copied, as ProcessPoolExecutor does.
        """

        def __init__(self, scope, needs, is_code, *args, **kwargs):
            super().__init__(*args, **kwargs)
            self.scope, self.needs, self.is_code = scope, needs, is_code
            self.instances = {}  # results of _library_instances, by class

        def reducer_override(self, value):
            kind = type(value)
            if issubclass(kind, DEFINITIONS):
                return self.reference(value) or self.definition(value)
            if kind is types.CodeType:  # cloudpickle may omit the file name, which tracebacks and compilers need
                return _reduce_code(value)
            if kind is typing.NewType and value.__module__ == "__main__":
                return kind, (value.__name__, value.__supertype__), {"__module__": "__main__"}
            if kind is functools.cached_property:  # up to Python 3.11 it has a lock
                return kind, (value.func,), {"attrname": value.attrname}
            if kind is weakref.WeakKeyDictionary:  # a function with functools.singledispatch has one
                return kind, (dict(value),)
            if self.is_code:
                if kind in LOCKS:
                    return LOCKS[kind], ()
                if kind is threading.local and not vars(value):
                    return kind, ()
                if kind not in self.instances:
                    self.instances[kind] = _library_instances(kind)
                if id(value) in self.instances[kind]:
                    return getattr, self.instances[kind][id(value)]
                if self.scope.sends_settings and _drops_state(kind):  # a forked process would have all of it
                    return copyreg.__newobj__, (kind,), vars(value)
            return super().reducer_override(value)

        def reference(self, value):
            name = self.scope.names.get(id(value), "")
            if not name.isidentifier():
                return None
            self.needs.add(name)
            return getattr, (sys.modules["__main__"], name)

        def definition(self, value):
            if _is_definition(value):
                first, *path = value.__qualname__.split(".")
                chain = list(itertools.accumulate([self.scope.values.get(first), *path], lambda outer, name: getattr(outer, name, None)))
                if path and chain[-1] is value and first not in self.scope.unfinished:  # it is part of a class
                    return getattr, (chain[-2], path[-1])
                if isinstance(value, type):
                    copyreg._slotnames(value)  # else pickling the first instance would add an attribute, and change the version
                    self.needs.update(self.scope.names.get(id(subclass), "") for subclass in type.__subclasses__(value))
                elif not isinstance(value, types.FunctionType):
                    typed = getattr(value, "cache_parameters", dict)().get("typed", False)
                    return lambda fn, *options: functools.lru_cache(*options)(fn), (value.__wrapped__, value.cache_info().maxsize, typed)

            reduced = super().reducer_override(value)
            if not isinstance(value, types.FunctionType) or value.__globals__.get("__name__") != "__main__":
                return reduced
            if value.__globals__ is not vars(sys.modules["__main__"]):
                if self.scope.initializing or _global_names(value.__code__)[1]:
                    self.scope.warn(
                        f"changes to the globals of {value.__name__} last for only one call, because its script was run by another program\n"
                        f"  hint: run the script with python itself, or move the function to a module"
                    )
                return reduced
            make, (code, _, *arguments), state, *rest = reduced
            state[1]["__globals__"] = {}  # cloudpickle's copy of the globals
            self.needs.update(_global_names(code)[0])
            return (make, (code, _MainGlobals(), *arguments), state, *rest)

    class BindingPickler(ValuePickler):
        """Pickles the value of a binding, and finds its parts."""

        def __init__(self, scope, binding, *args, **kwargs):
            super().__init__(scope, binding.needs, True, *args, **kwargs)
            self.binding = binding

        def reference(self, value):
            return None  # persistent_id has decided to copy the value

        def persistent_id(self, value):
            name = self.scope.names.get(id(value))
            if name is None or name == self.binding.name or name in self.binding.cycle:
                return None
            try:
                if name not in self.binding.parts:
                    self.binding.parts[name] = self.scope.binding(name)
            except _Cycle as cycle:
                if cycle.args[0] != self.binding.name:
                    raise
                self.binding.cycle[name] = value
                return None
            return name, self.binding.parts[name].version

    return ValuePickler, BindingPickler


class Binding:
    """The value of a global, as it is sent to workers."""

    def __init__(self, name, value):
        self.name, self.value = name, value
        self.checked = next(_clock)
        self.needs = set()  # the names of the globals that the functions in the value use
        self.parts = {}  # the bindings of the other globals that the value contains, by name
        self.cycle = {}  # the values of the other globals that both contain the value and are in it, by name
        self.host = None  # the binding that has this global in its cycle; its pickle is used instead of this one's
        self.version = None
        self.contents = None  # the Contents of this version, if the value is plain and contains no other global
        self.data, self.blobs = None, []
        self.failure = None  # the reason why the value cannot be pickled
        self.substitute = _substitute(value)

    def has_pickle(self, data, views):
        """Returns whether a result of _buffers.dumps equals this binding's. A comparison is faster than a digest."""
        return data == self.data and len(views) == len(self.blobs) and all(blob.equals(view) for blob, view in zip(self.blobs, views))


def _substitute(value):
    """Returns the name of a value's type, if a worker may use its own object of that type when the value cannot be sent.

    That is wrong for an object with attributes that the program may have changed, or that processes share.
    """
    kind = type(value)
    has_state = hasattr(value, "__dict__") or issubclass(kind, (dict, list, set, tuple))
    if str(kind.__module__).startswith("multiprocessing") or has_state and not callable(value):
        return None
    return kind.__name__


class Snapshot(dict):
    """The globals of the main program when a call was submitted. Unlike a dict, it can have a weak reference."""


class Globals:
    """The bindings of one pool. All methods except snapshot belong to the scheduler's thread."""

    def __init__(self, sends_settings, one_worker):
        """With sends_settings, every call also gets the changed globals of the user's modules."""
        self.values = {}  # the globals for the current call, by name
        self.names = {}  # the names of those that have an identity, by id
        self.unfinished = set()  # the names of the bindings that are being pickled
        self.make_blob = None  # copies a buffer for the current call
        self.initializing = True  # the current call is the initializer
        self.sends_settings, self._one_worker = sends_settings, one_worker
        self._warnings = set()  # those that were shown
        self._latest = lambda: None  # a weak reference to the latest Snapshot
        self._snapshot, self._submitted = None, 0  # those of the current call
        self._modules, self._modules_checked = _settings.Modules(), -1
        self._module_names = None, {}  # a value of Modules.values, and its part of names
        self._bindings = {}
        self._reached = ()  # of the latest call of reachable: the needs, the time of the oldest check, and the result
        self._resets = collections.Counter()  # calls of _reset, by global

    def snapshot(self):
        """Returns the first argument of select for calls that are submitted now."""
        values, latest = Snapshot(vars(sys.modules["__main__"])), self._latest()
        if latest is None or list(latest) != list(values) or not all(map(operator.is_, latest.values(), values.values())):
            latest, self._latest = values, weakref.ref(values)
        return latest, next(_clock)

    def select(self, submission, make_blob):
        """Prepares for the pickling of a call."""
        (snapshot, self._submitted), self.make_blob = submission, make_blob
        if self._modules_checked < self._submitted:
            self._modules_checked, self._snapshot = next(_clock), None
            self._modules.check(snapshot)
            self._reset(self._modules.reassigned)  # such as a model that calls have loaded, and a cell sets to None again
        if snapshot is self._snapshot:
            return

        self._snapshot, self._reached = snapshot, ()
        if self._module_names[0] is not self._modules.values:
            self._module_names = self._modules.values, self._add_names({}, self._modules.values)
        own = {name: value for name, value in snapshot.items() if not SPECIAL_NAME.fullmatch(name)}
        self.values = {**self._modules.values, **own}
        self.names = self._add_names(self._module_names[1].copy(), own)

    def _add_names(self, names, values):
        for name, value in values.items():
            # A reference to a variable that changes often would give each of its containers a new version.
            if _has_identity(value) and name.strip("_") and name not in self._modules.loop_variables:
                if id(value) not in names or _is_definition(value) and value.__name__ == name:
                    names[id(value)] = name
        return names

    def release(self):
        """Frees the values that the program no longer has. The pool must be idle."""
        current = vars(sys.modules["__main__"])
        self._snapshot, self.values, self.names, self._reached = None, {}, {}, ()
        for name, binding in list(self._bindings.items()):
            if ":" not in name and current.get(name) is not binding.value and not _is_definition(binding.value):
                del self._bindings[name]

    def dumps(self, value, is_function):
        """Works like _buffers.dumps, and also returns the names of the globals that the value uses."""
        needs, is_code = set(), is_function and isinstance(value, types.FunctionType)
        return (*_buffers.dumps(value, functools.partial(_picklers()[0], self, needs, is_code)), needs)

    def first_needs(self, submission, has_initializer, has_preamble):
        """Returns the names of the globals to send before the initializer runs, even if it does not use them.

        If an object from one of the user's modules came later, it would replace the initializer's changes to it.
        Small values replace those from the worker's own run of the script, for code that the pool cannot follow.
        """
        self.select(submission, None)
        imported = [name for value in self._snapshot.values() if ":" in (name := self.names.get(id(value), ""))]
        small = [name for name, value in self._snapshot.items() if _settings.is_plain(value, with_instances=False)]
        return frozenset((imported if has_initializer else []) + (small if has_preamble else []))

    def reachable(self, needs):
        """Returns the bindings that a call with the given needs can reach. Each comes after its parts."""
        if self._reached and self._reached[0] == needs and self._reached[1] > self._submitted:
            return self._reached[2]
        found, pending = {}, [*needs, *(self._modules.changed if self.sends_settings else ())]

        def add(binding):
            if binding.name not in found:
                for part in binding.parts.values():
                    add(part)
                found[binding.name] = binding
                pending.extend(binding.needs)

        seen = set()
        for name in pending:
            if name not in seen and name in self.values:
                add(self.binding(name))
            elif name not in seen and name in LOOKUPS:
                pending.extend(name for name, value in self.values.items() if ":" not in name and (_is_definition(value) or _settings.is_plain(value)))
            seen.add(name)
        self._reached = needs, min([self._modules_checked, *(b.checked for b in found.values())]), list(found.values())
        return self._reached[2]

    def binding(self, name):
        old = self._bindings.get(name)
        if old and self._is_current(old):
            return old
        if name in self.unfinished:
            raise _Cycle(name)

        if old and old.host and old.host.name in self.values.keys() - self.unfinished:
            self.binding(old.host.name)  # keeps its role, and with that its version

        new = Binding(name, self.values[name])
        is_same_object = old is not None and old.value is new.value
        if is_same_object and self._is_alone(old) and old.contents.is_unchanged():
            old.checked = new.checked
            return old

        views = [] if name in self._modules.constant else self._pickle(new)  # a worker has its own constants
        if is_same_object and old.has_pickle(new.data, views):
            new.version = old.version
            new.blobs = old.blobs
        else:
            digest = hashlib.sha256(b"%d %d" % (id(new.value), self._resets[name]))
            for part in (new.data or b"", *views):
                digest.update(part)
            new.version = digest.digest()[:12]
            new.blobs = [self.make_blob(view) for view in views]

        if old and old.value is not new.value and isinstance(new.value, types.FunctionType):
            self._reset(_global_names(new.value.__code__)[1])  # the old definition may have assigned them
        if not old and not self._one_worker and not self.initializing and _is_own_generator(new.value):
            self.warn(
                f"each worker has a copy of the generator {name.replace(':', '.')}, so they all draw the same random numbers\n"
                f"  hint: create the generator in the call, from a seed that you pass, or in the pool's initializer"
            )
        self._bindings[name] = new
        return new

    def _is_alone(self, binding):
        """Returns whether a binding has Contents, and none of those containers is another global."""
        if not binding.contents:
            return False
        return all(self.names[key] == binding.name for key in binding.contents.identities() & self.names.keys())

    def _reset(self, names):
        """Makes workers load some globals again, even if their values are the same."""
        for name in self._bindings.keys() & names:
            self._resets[name] += 1
            del self._bindings[name]

    def _pickle(self, binding):
        """Sets the data of a binding, and returns its buffers.

        The pickle has the value and the cycle, or else the name and the version of the host.
        """
        pickler = functools.partial(_picklers()[1], self, binding)
        self.unfinished.add(binding.name)
        try:
            binding.host = next((b for b in self._bindings.values() if binding.name in b.cycle and self._is_current(b)), None)
            if binding.host:
                binding.parts[binding.host.name] = binding.host
                binding.data = pickle.dumps((binding.host.name, binding.host.version))
                return []

            binding.contents = record_value(binding.value)
            is_alone = self._is_alone(binding)  # the search for parts takes most of the time, and can then be skipped
            binding.data, views = _buffers.dumps((binding.value, binding.cycle), None if is_alone else pickler)
            if not is_alone or not binding.contents.is_unchanged():  # another thread may have changed the value
                binding.contents = None
            return views
        except Exception as e:
            binding.contents = None
            binding.failure = f"{type(e).__name__}: {e}"
            return []
        finally:
            self.unfinished.remove(binding.name)

    def _is_current(self, binding):
        same = binding.checked > self._submitted and self.values.get(binding.name, self) is binding.value
        same = same and all(self.values.get(name, self) is value for name, value in binding.cycle.items())
        return same and all(map(self._is_current, binding.parts.values()))

    def warn(self, text):
        if text not in self._warnings:
            self._warnings.add(text)
            show("stderr", f"zorilla: warning: {text}\n")
