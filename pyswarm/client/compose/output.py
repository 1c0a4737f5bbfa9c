"""Writes a stack as a compose file from which the same stack can be loaded."""

from typing import Any

import yaml

from pyswarm.client.compose.document import resolved
from pyswarm.client.compose.load import SECTIONS, Stack


def compose_file(stack: Stack, escape: bool) -> str:
    """Return the text of a compose file. `escape` writes dollar signs in values as `$$`."""
    document: dict[str, Any] = {"name": stack.name} if stack.name else {}
    for section in ("services", *SECTIONS):
        if content := getattr(stack, section):
            document[section] = dict(sorted(content.items()))
    document |= stack.extensions
    return yaml.dump(_plain(document, escape), Dumper=_Dumper, sort_keys=False, allow_unicode=True, width=1000)


def _plain(value: Any, escape: bool) -> Any:
    """Return the value with ordinary dicts and lists."""
    if isinstance(value, dict):
        return {key: _plain(item, escape) for key, item in value.items()}
    if isinstance(value, list):
        return [_plain(item, escape) for item in value]
    return value.replace("$", "$$") if escape and isinstance(value, str) else value


class _Dumper(yaml.SafeDumper):
    def ignore_aliases(self, data: Any) -> bool:
        return True


def _text(dumper: yaml.SafeDumper, text: str) -> yaml.ScalarNode:
    style = None if resolved(text) is text else "'"
    # PyYAML uses quotes instead if a block (`|`) cannot represent the text.
    return dumper.represent_scalar("tag:yaml.org,2002:str", text, "|" if "\n" in text else style)


_Dumper.add_representer(str, _text)
