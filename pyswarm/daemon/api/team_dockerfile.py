"""Checks a team's Dockerfile, and writes it anew. This module does no I/O.

The engine gets one instruction on each line, and ids in place of the names of images. So it cannot read the file
differently than the checks do, or take an image that the node happens to have.
"""

import re
from collections.abc import Iterable, Iterator, Mapping
from typing import NamedTuple

from core.docker.images import MAX_LENGTH, is_image_name
from core.errors import PermissionDenied
from core.words import shortened
from manager.rules.team_fields import RESERVED_LABELS
from manager.rules.team_rules import why_no_registry_image

_UNCHANGED = re.compile("ARG|CMD|ENTRYPOINT|ENV|EXPOSE|HEALTHCHECK|MAINTAINER|RUN|SHELL|STOPSIGNAL|USER|VOLUME|WORKDIR")
_FROM = re.compile(r"(?:--platform=(\S+)\s+)?(\S+)(?:\s+AS\s+([a-z][a-z0-9_.-]*))?", re.IGNORECASE | re.ASCII)
_COPY_FLAG = re.compile(r"--(?:(chown|from)=([\w.:/@${}-]+)|link)\s+", re.ASCII)
_LABEL = re.compile(r"""([\w./-]+|"[\w./-]+")=(?:"(?:[^"\\]|\\.)*"|'[^']*'|[^\s"'\\]*)(?:[ \t]+|\Z)""")
_HEREDOC = re.compile(r"(^|\s)\d*<<")
_OTHER_ESCAPE = re.compile(r"^#\s*escape\s*=\s*`", re.IGNORECASE | re.MULTILINE)
_VARIABLE = re.compile(r"\$(?:\{(\w+)(?::-([^}]*))?\}|(\w+))")
_LONGEST_QUOTE = 200
_LONGEST_FILE = 64 << 10


class Refused(PermissionDenied):
    def __init__(self, what: str) -> None:
        super().__init__(
            f"a deployer's build on a node cannot use {shortened(what, _LONGEST_QUOTE)}. Change that, or build on a "
            "machine with Docker"
        )


class _Line(NamedTuple):
    start: str
    image: str = ""
    """The name of a registry's image, whose id follows `start`."""
    end: str = ""


def check_labels(keys: Iterable[str]) -> None:
    """Refuse labels that would make a step's container look like a task. It gets those of its image."""
    for key in keys:
        if key.lower().startswith(RESERVED_LABELS):
            raise Refused(f"the label {key}")


class TeamDockerfile:
    """Raises Refused for all that is not known to be safe. Each stage begins with the label `mark`, as `KEY=VALUE`."""

    def __init__(self, text: str, args: Mapping[str, str], platform: str, mark: str) -> None:
        if len(text) > _LONGEST_FILE:
            raise Refused(f"a Dockerfile of more than {_LONGEST_FILE} characters")
        if _OTHER_ESCAPE.search(text):
            raise Refused("another escape character")
        self._args = args
        self._platform = platform
        self._mark = mark
        self._variables = {"BUILDPLATFORM": platform, "TARGETPLATFORM": platform}
        self._stages: list[str] = []
        self._lines = [line for instruction in _instructions(text) for line in self._checked(instruction)]

    @property
    def images(self) -> list[str]:
        """The names of the images to pull, each with a tag or a digest."""
        return sorted({line.image for line in self._lines if line.image})

    def text(self, ids: Mapping[str, str]) -> str:
        """Return the file for the engine. `ids` has the id for each of `images`."""
        return "".join(f"{line.start}{line.image and ids[line.image]}{line.end}\n" for line in self._lines)

    def _checked(self, instruction: str) -> list[_Line]:
        word, *others = instruction.split(maxsplit=1)
        keyword, rest = word.upper(), "".join(others)
        if keyword in ("RUN", "COPY", "ADD") and _HEREDOC.search(rest):
            raise Refused(f"a heredoc, which needs BuildKit: {instruction}")
        if keyword == "FROM":
            return [self._from(rest), _Line(f"LABEL {self._mark}")]
        if keyword in ("COPY", "ADD"):
            return [self._copy(keyword, rest)]
        if keyword == "LABEL":
            _check_label_instruction(rest)
        elif keyword == "RUN" and rest.startswith("--"):
            raise Refused(f"RUN {rest.split()[0]}")
        elif keyword == "ARG" and not self._stages:
            self._define(rest)
        elif not _UNCHANGED.fullmatch(keyword):
            raise Refused(f"the instruction {word}")
        return [_Line(f"{keyword} {rest}")]

    def _define(self, definitions: str) -> None:
        for definition in definitions.split():
            name, _, default = definition.partition("=")
            self._variables[name] = self._args.get(name, self._expanded(default.strip("\"'")))[: MAX_LENGTH + 1]

    def _expanded(self, text: str) -> str:
        """Return the text with the values of variables. Cut what is too long for a name, or it could grow forever."""
        text = text[: MAX_LENGTH + 1]
        value = _VARIABLE.sub(lambda found: self._variables.get(found[1] or found[3]) or found[2] or "", text)
        return value[: MAX_LENGTH + 1]

    def _from(self, rest: str) -> _Line:
        found = _FROM.fullmatch(rest)
        if found is None or self._expanded(found[1] or self._platform) != self._platform:
            raise Refused(f"FROM {rest}")
        base, stage = self._expanded(found[2].strip('"')), (found[3] or "").lower()
        end = f" AS {stage}" if stage else ""
        is_known = base == "scratch" or (base != "" and base.lower() in self._stages)
        self._stages.append(stage)
        return _Line(f"FROM {base.lower()}{end}") if is_known else _Line("FROM ", _registry_image(base), end)

    def _copy(self, keyword: str, rest: str) -> _Line:
        flags = {}
        while found := _COPY_FLAG.match(rest):
            flags[found[1]] = found[2]  # `--link` only changes the cache, and is left out
            rest = rest[found.end() :].lstrip()
        if rest.startswith("--"):
            raise Refused(f"{keyword} {rest.split()[0]}")
        sources = rest if rest.startswith("[") else " ".join(rest.split()[:-1])
        if keyword == "ADD" and re.search(r"[:$\\]", sources):  # the engine would download in the node's own network
            raise Refused(f"ADD with a URL or a variable, in place of RUN or COPY: {sources}")
        end = f" --chown={flags['chown']} {rest}" if "chown" in flags else f" {rest}"
        if "from" not in flags:
            return _Line(keyword + end)
        source = self._expanded(flags["from"])
        for number, stage in enumerate(self._stages[:-1]):
            if source and source.lower() in (stage, str(number)):
                return _Line(f"{keyword} --from={number}{end}")
        return _Line(f"{keyword} --from=", _registry_image(source), end)


def _instructions(text: str) -> Iterator[str]:
    """Yield each instruction as one line, without comments."""
    parts: list[str] = []
    for line in map(str.rstrip, text.split("\n")):
        if not line or line.lstrip().startswith("#"):
            continue
        parts.append(line.removesuffix("\\"))
        if not line.endswith("\\"):
            yield "".join(parts).strip()
            parts = []
    if last := "".join(parts).strip():
        yield last


def _check_label_instruction(pairs: str) -> None:
    position = 0
    while position < len(pairs):
        found = _LABEL.match(pairs, position)
        if found is None:
            raise Refused(f'a label in another form than KEY="VALUE": {pairs[position:]}')
        check_labels([found[1].strip('"')])
        position = found.end()


def _registry_image(name: str) -> str:
    if not is_image_name(name):
        raise Refused(f"the image {name!r}, whose name is invalid")
    if why_no_registry_image(name):
        raise Refused(f"the image {name}, which may be an id or in a registry on the node")
    return name if "@" in name or ":" in name.rpartition("/")[2] else f"{name}:latest"
