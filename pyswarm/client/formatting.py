"""Formats times, states and names, and sorts names, as Docker's command does."""

import re
from datetime import UTC, datetime

from core.docker.images import is_cluster_image
from pyswarm.common.durations import duration_in_words

SHORT_ID = 12

_DOCKER_COMMAND = re.compile(r'"docker swarm ([a-z-]+)"')
_TIME = re.compile(r"(\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d)(?:\.(\d{1,9}))?(Z|[+-]\d\d:\d\d)", re.ASCII)


def with_own_commands(message: str) -> str:
    """Replace `docker swarm COMMAND` with `pyswarm COMMAND`.

    The daemon's messages recommend Docker's commands, because Docker's clients also show these messages. But without
    DOCKER_HOST, Docker's commands talk to this machine's Docker Engine, not to pyswarm.
    """
    return _DOCKER_COMMAND.sub(r'"pyswarm \1"', message)


def seconds_of(text: str) -> float:
    """Convert a time of the API to seconds since 1970. Return 0 if `text` is not a time."""
    match = _TIME.fullmatch(text)
    if match is None:
        return 0.0
    moment = datetime.fromisoformat(match[1] + match[3].replace("Z", "+00:00"))
    return moment.timestamp() + float(f"0.{match[2] or 0}")


def go_time(text: str) -> str:
    """Return a time like `2026-11-21 07:06:22.478174079 +0000 UTC`."""
    match = _TIME.fullmatch(text)
    if match is None:
        return text
    moment = datetime.fromisoformat(match[1] + match[3].replace("Z", "+00:00")).astimezone(UTC)
    fraction = (match[2] or "").rstrip("0")
    return f"{moment:%Y-%m-%d %H:%M:%S}{'.' + fraction if fraction else ''} +0000 UTC"


def ago(moment: str, now: float) -> str:
    """Return words like `3 hours ago` for a time of the API. `now` is in seconds since 1970."""
    return f"{duration_in_words(now - seconds_of(moment))} ago"


def local_time(moment: str) -> str:
    """Return a time of the API in the local time zone, in whole seconds."""
    return f"{datetime.fromtimestamp(seconds_of(moment)):%Y-%m-%d %H:%M:%S}"


def capitalised(text: str) -> str:
    return text[:1].upper() + text[1:].lower()


def ellipsis(text: str, limit: int) -> str:
    return text if len(text) <= limit else text[: limit - 1] + "…"


def short_id(identifier: str) -> str:
    return identifier[:SHORT_ID]


def short_digest(digest: str) -> str:
    return short_id(digest.removeprefix("sha256:"))


def natural_sort_key(text: str) -> tuple[tuple[str, int], ...]:
    """Return a sort key that puts `web.2` before `web.10`."""
    return tuple((word, int(number or 0)) for word, number in re.findall(r"(\D*)(\d*)", text))


def short_image_name(image: str) -> str:
    """Remove Docker Hub's address, and the digest if there is a tag. Shorten the digest of a cluster's image."""
    name = image.removeprefix("docker.io/").removeprefix("library/")
    before, _, digest = name.partition("@")
    if ":" in before.rpartition("/")[2]:
        return before
    return f"{before}@{short_digest(digest)}" if digest and is_cluster_image(name) else name


def tagged_image_name(image: str) -> str:
    """Remove Docker Hub's address. Add `:latest` if there is neither a tag nor a digest."""
    name = image.removeprefix("docker.io/").removeprefix("library/")
    return name if "@" in name or ":" in name.rpartition("/")[2] else f"{name}:latest"
