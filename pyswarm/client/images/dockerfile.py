"""Finds the images that a Dockerfile builds on."""

import re
from collections.abc import Mapping

_ARG = re.compile(r"""^[ \t]*ARG[ \t]+(\w+)=["']?([^\s"']*)""", re.IGNORECASE | re.MULTILINE)
_FROM = re.compile(r"^[ \t]*FROM[ \t]+(?:--\S+[ \t]+)*(\S+)(?:[ \t]+AS[ \t]+(\S+))?", re.IGNORECASE | re.MULTILINE)
_FROM_FLAG = re.compile(r"^[ \t]*(?:COPY|RUN)[ \t].*?[-,=]from=([^\s,]+)", re.IGNORECASE | re.MULTILINE)
_VARIABLE = re.compile(r"\$(?:\{(\w+)(?::?-([^}]*))?\}|(\w+))")


def base_images(dockerfile: str, args: Mapping[str, str]) -> set[str]:
    """Return the names after `FROM` and `--from=`, with the values of variables, and without those of stages."""
    text = re.sub(r"\\[ \t]*\r?\n", " ", dockerfile)
    values = {**dict(reversed(_ARG.findall(text))), **args}
    starts = _FROM.findall(text)
    names = [*(name for name, _ in starts), *_FROM_FLAG.findall(text)]
    stages = {stage.lower() for name, stage in starts if stage != name}
    expanded = {_VARIABLE.sub(lambda found: values.get(found[1] or found[3]) or found[2] or "", name) for name in names}
    return {name for name in expanded if name.lower() not in stages}
