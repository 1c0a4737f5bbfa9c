"""Finds the images that a Dockerfile builds on, and its command."""

import re
from collections.abc import Mapping, Sequence

_CONTINUATION = re.compile(r"\\[ \t]*\r?\n")
_ARG = re.compile(r"""^[ \t]*ARG[ \t]+(\w+)=["']?([^\s"']*)""", re.IGNORECASE | re.MULTILINE)
_FROM = re.compile(r"^[ \t]*FROM[ \t]+(?:--\S+[ \t]+)*(\S+)(?:[ \t]+AS[ \t]+(\S+))?", re.IGNORECASE | re.MULTILINE)
_FROM_FLAG = re.compile(r"^[ \t]*(?:COPY|RUN)[ \t].*?[-,=]from=([^\s,]+)", re.IGNORECASE | re.MULTILINE)
_COMMAND = re.compile(r"^[ \t]*(?:CMD|ENTRYPOINT)[ \t](.*)", re.IGNORECASE | re.MULTILINE)
_VARIABLE = re.compile(r"\$(?:\{(\w+)(?::?-([^}]*))?\}|(\w+))")


def base_images(dockerfile: str, args: Mapping[str, str]) -> set[str]:
    """Return the names after `FROM` and `--from=`, with the values of variables, and without those of stages."""
    text = _CONTINUATION.sub(" ", dockerfile)
    starts = _FROM.findall(text)
    names = [*(name for name, _ in starts), *_FROM_FLAG.findall(text)]
    stages = {stage.lower() for name, stage in starts if stage != name}
    return {name for name in _expanded(names, text, args) if name.lower() not in stages}


def last_base_image(dockerfile: str, args: Mapping[str, str]) -> str:
    """Return the image from which the last stage derives; empty without a `FROM`."""
    text = _CONTINUATION.sub(" ", dockerfile)
    starts = _FROM.findall(text)
    names = _expanded([name for name, _ in starts], text, args)
    images: dict[str, str] = {}
    image = ""
    for name, (_, stage) in zip(names, starts, strict=True):
        image = images[stage.lower()] = images.get(name.lower(), name)
    return image


def last_command(dockerfile: str) -> list[str]:
    """Return the words of the last `CMD` or `ENTRYPOINT`, in either form."""
    commands = _COMMAND.findall(_CONTINUATION.sub(" ", dockerfile))
    return re.findall(r'[^][",\s]+', commands[-1]) if commands else []


def _expanded(names: Sequence[str], text: str, args: Mapping[str, str]) -> list[str]:
    values = {**dict(reversed(_ARG.findall(text))), **args}
    return [_VARIABLE.sub(lambda found: values.get(found[1] or found[3]) or found[2] or "", name) for name in names]
