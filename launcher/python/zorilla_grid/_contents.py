"""Detects changes in containers by the identity of their elements, at a fraction of the cost of pickling them."""

from __future__ import annotations

import contextlib
import itertools
import operator
from typing import Any, Collection, Iterable, Iterator, KeysView, Mapping

SCALARS = frozenset((int, float, complex, bool, str, bytes, type(None)))
CONTAINERS = frozenset((dict, list, set, frozenset, tuple))


def _elements(containers: Iterable[Iterable[object]], mappings: Iterable[Mapping[Any, object]]) -> Iterator[object]:
    """Returns the elements of containers, then the values of mappings. No Python code runs for each element."""
    return itertools.chain.from_iterable(itertools.chain(containers, map(operator.methodcaller("values"), mappings)))


class Contents:
    """Records which objects some containers hold."""

    def __init__(self, containers: Iterable[Collection[object]]) -> None:
        self._containers = {id(container): container for container in containers}
        self._mappings: list[Any] = [container for container in self._containers.values() if hasattr(container, "values")]
        self._lengths: list[int] | None = None  # None if the record is incomplete
        self._elements: list[object] = []
        with contextlib.suppress(RuntimeError):  # another thread is changing a container
            lengths = list(map(len, self._containers.values()))
            self._elements = list(_elements(self._containers.values(), self._mappings))
            self._lengths = lengths

    def identities(self) -> KeysView[int]:
        """Returns the id of each container."""
        return self._containers.keys()

    def is_unchanged(self) -> bool:
        """Returns whether each container still holds the same objects in the same order."""
        if self._lengths != list(map(len, self._containers.values())):
            return False
        try:
            return all(map(operator.is_, self._elements, _elements(self._containers.values(), self._mappings)))
        except RuntimeError:  # another thread is changing a container
            return False


def record_value(value: object) -> Contents | None:
    """Returns the Contents of all containers in a value, or None unless it has only built-in containers and scalars.

    Scalars cannot change, so such a value is unchanged while its Contents are.
    """
    containers: dict[int, Any] = {}  # by id
    level: list[Any] = [value]
    while not (kinds := set(map(type, level))) <= SCALARS:
        if not kinds <= SCALARS | CONTAINERS:
            return None
        new = {id(part): part for part in level if type(part) in CONTAINERS and id(part) not in containers}
        containers.update(new)
        try:
            level = list(_elements(new.values(), [part for part in new.values() if type(part) is dict]))
        except RuntimeError:  # another thread is changing a container
            return None
    return Contents(containers.values())
