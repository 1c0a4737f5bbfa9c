"""Removes debug data from programs and libraries, as `strip --strip-debug` does. Most clients lack that program."""

import struct
from dataclasses import astuple, dataclass

MAGIC = b"\x7fELF\x02\x01"
"""The start of a 64-bit little-endian ELF file."""
_TABLES = struct.Struct("<32xQQ8xH2xHH")
"""In the file's header: the offsets and lengths of the segment and section tables, and the section of names."""
_SECTION_TABLE_OFFSET = 40
_SEGMENT = struct.Struct("<8xQ16xQ16x")
"""A segment's offset and size in the file."""
_SECTION = struct.Struct("<IIQQQQIIQQ")
_NO_BITS = 8
"""The type of a section that has no bytes in the file."""
_ALIGNMENT = 8


@dataclass
class _Section:
    name: int
    type: int
    flags: int
    address: int
    offset: int
    size: int
    link: int
    info: int
    alignment: int
    entry_size: int


def without_debug_data(content: bytes) -> bytes:
    """Return an ELF file with empty debug sections. The symbols stay, and so does all that the loader maps."""
    segments_at, sections_at, segment_count, section_count, names_index = _TABLES.unpack_from(content)
    segments = [_SEGMENT.unpack_from(content, segments_at + index * _SEGMENT.size) for index in range(segment_count)]
    table = content[sections_at : sections_at + section_count * _SECTION.size]
    sections = [_Section(*fields) for fields in _SECTION.iter_unpack(table)]
    if not sections:
        return content
    names_at = sections[names_index].offset
    mapped_end = max(offset + size for offset, size in segments)

    result = bytearray(content[:mapped_end])
    for section in sections:
        if section.type == _NO_BITS:
            continue
        end = section.offset + section.size
        if content.startswith(b".debug", names_at + section.name):
            section.type = _NO_BITS
            if end <= mapped_end:  # patchelf has appended a segment; zeros take no room in the archive
                result[section.offset : end] = bytes(section.size)
        elif end > mapped_end:
            section.offset = _append(result, content[section.offset : end])
    new_table = b"".join(_SECTION.pack(*astuple(section)) for section in sections)
    table_offset = _append(result, new_table)
    struct.pack_into("<Q", result, _SECTION_TABLE_OFFSET, table_offset)
    return bytes(result)


def _append(file: bytearray, data: bytes) -> int:
    """Append `data` at an aligned offset, and return that offset."""
    file += bytes(-len(file) % _ALIGNMENT)
    offset = len(file)
    file += data
    return offset
