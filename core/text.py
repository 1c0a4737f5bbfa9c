"""Decoding of untrusted text, and escaping for terminals."""

import codecs
import re

from core.errors import InvalidArgument

_CONTROL = re.compile(r"[\x00-\x08\x0b-\x1f\x7f-\x9f]")
"""All control characters except tab and line feed. Some terminals also interpret the codes from 0x80 to 0x9f."""
_LAYOUT = re.compile(r"[\u061c\u200e\u200f\u2028-\u202e\u2066-\u2069]")
"""The bidirectional marks, which reorder the text around them, and the separators of lines and paragraphs."""


def printable(text: str) -> str:
    r"""Return `text` with codes such as `\x1b` for control characters and layout marks. Tabs and line ends stay."""
    return escape_layout(_CONTROL.sub(lambda match: f"\\x{ord(match[0]):02x}", text.replace("\r\n", "\n")))


def one_line(text: str) -> str:
    r"""Like `printable`, but also replace each line feed by `\n`."""
    return printable(text.replace("\n", "\\n"))


def escape_layout(text: str) -> str:
    r"""Return `text` with codes such as `\u202e` for layout marks. JSON keeps its meaning."""
    return _LAYOUT.sub(lambda match: f"\\u{ord(match[0]):04x}", text)


def has_control_characters(text: str) -> bool:
    """Return whether `text` has a control character, tabs and line ends included."""
    return _CONTROL.search(text) is not None or "\n" in text or "\t" in text


def decode(data: bytes, errors: str = "strict") -> str:
    """Return UTF-8, or UTF-16 with a byte-order mark, as text without the mark. `errors` is as in `bytes.decode`."""
    is_utf_16 = data.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE))
    return data.decode("utf-16" if is_utf_16 else "utf-8-sig", errors)


def decode_text(data: bytes, name: str) -> str:
    """Return the result of `decode` with line feeds as line ends.

    If the data is no text, raise InvalidArgument, which calls it `name`.
    """
    try:
        text = decode(data)
    except UnicodeDecodeError:
        text = "\0"
    if "\0" in text:
        raise InvalidArgument(f"cannot read {name}: it is not UTF-8 text")
    # Some files have only carriage returns as line ends.
    return text.replace("\r\n", "\n") if "\n" in text else text.replace("\r", "\n")
