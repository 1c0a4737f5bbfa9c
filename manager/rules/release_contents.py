"""Looks up the specs and the services of a release.

Most rules run once for each service. With thousands of services, they must neither decode nor search the release.
"""

import zlib
from collections.abc import Iterable, Iterator, Mapping, Sequence
from functools import lru_cache
from typing import NamedTuple

from core.codec import decode, dump, parse
from core.model import Release, ReleasedService, ReleaseSpecs, ServiceSpec
from core.settings.releases import Action
from core.settings.service import settings_of
from proto import model_pb2

_LARGE = 256 << 10
"""Compressed specs of this size (bytes) take so much memory when they are decoded that only a few are kept."""


class Specs(NamedTuple):
    """`ReleaseSpecs` by the services' names."""

    wanted: Mapping[str, ServiceSpec]
    earlier: Mapping[str, ServiceSpec]


class MemberIndex:
    """Finds the services of a release."""

    def __init__(self, members: Sequence[ReleasedService]) -> None:
        self.by_name = {member.name: member for member in members}
        self.changed = tuple(member for member in members if member.action not in (Action.KEEP, Action.SKIP))
        self.changed_names = frozenset(member.name for member in self.changed)
        self.removed_last = frozenset(member.name for member in members if member.is_removed_last)
        self.in_conflict = tuple(member.name for member in members if member.conflict)
        """The names of the services that are removed before the others change."""
        self.tests = tuple(member for member in self.changed if member.smoke_test)
        """The smoke tests that the release runs."""
        self.has_removals = any(member.action == Action.REMOVE for member in members)
        self.unplaceable = tuple(member.name for member in members if member.plan and member.plan.unplaceable)
        self.lasting = frozenset(member.name for member in members if not (member.is_one_shot or member.had_completed))
        """The names of the services that do not run to completion."""
        self.keeps_lasting = any(self.by_name[name].action == Action.KEEP for name in self.lasting)


def index_of(release: Release) -> MemberIndex:
    return _members(_Same(release.services))


def packed(specs: Specs) -> bytes:
    return zlib.compress(dump(ReleaseSpecs(tuple(specs.wanted.values()), tuple(specs.earlier.values()))))


def unpacked(data: bytes) -> Specs:
    return _large_specs(_Same(data)) if len(data) >= _LARGE else _small_specs(data)


def sidecars_in(release: Release, main: str) -> Sequence[str]:
    """Return the names of the sidecars that the service `main` has after the release."""
    return _sidecars(_Same(release.specs)).get(main, ())


class _Same[T]:
    """A cache's key for a value that takes too long to hash or to compare."""

    __slots__ = ("value",)

    def __init__(self, value: T) -> None:
        self.value = value

    def __hash__(self) -> int:
        return id(self.value)

    def __eq__(self, other: object) -> bool:
        return isinstance(other, _Same) and other.value is self.value


class _LazySpecs(Mapping[str, ServiceSpec]):
    """Decodes each spec at its first use."""

    def __init__(self, messages: Iterable[model_pb2.ServiceSpec]) -> None:
        self._messages = {message.name: message for message in messages}
        self._specs: dict[str, ServiceSpec] = {}

    def __getitem__(self, name: str) -> ServiceSpec:
        if name not in self._specs:
            self._specs[name] = decode(ServiceSpec, self._messages[name])
        return self._specs[name]

    def __contains__(self, name: object) -> bool:
        return name in self._messages

    def __iter__(self) -> Iterator[str]:
        return iter(self._messages)

    def __len__(self) -> int:
        return len(self._messages)


@lru_cache(maxsize=32)
def _members(members: _Same[tuple[ReleasedService, ...]]) -> MemberIndex:
    return MemberIndex(members.value)


@lru_cache(maxsize=32)
def _small_specs(data: bytes) -> Specs:
    return _specs_in(data)


@lru_cache(maxsize=8)
def _large_specs(data: _Same[bytes]) -> Specs:
    return _specs_in(data.value)


def _specs_in(data: bytes) -> Specs:
    message: model_pb2.ReleaseSpecs = parse(model_pb2.ReleaseSpecs, zlib.decompress(data) if data else b"")
    return Specs(_LazySpecs(message.specs), _LazySpecs(message.earlier))


@lru_cache(maxsize=8)
def _sidecars(data: _Same[bytes]) -> Mapping[str, Sequence[str]]:
    by_main: dict[str, list[str]] = {}
    for name, spec in unpacked(data.value).wanted.items():
        sidecar = settings_of(spec).sidecar
        if sidecar is not None and sidecar.main != name:
            by_main.setdefault(sidecar.main, []).append(name)
    return by_main
