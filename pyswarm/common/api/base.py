"""Shapes that several kinds of objects share."""

from collections.abc import Mapping, Sequence
from typing import TypedDict

type Json = Mapping[str, Json] | Sequence[Json] | str | int | float | bool | None
"""Any JSON value, for code that does not depend on its shape."""
Labels = dict[str, str]
Version = TypedDict("Version", {"Index": int})
Meta = TypedDict("Meta", {"ID": str, "Version": Version, "CreatedAt": str, "UpdatedAt": str})
Driver = TypedDict("Driver", {"Name": str, "Options": dict[str, str] | None}, total=False)
Platform = TypedDict("Platform", {"Architecture": str, "OS": str}, total=False)
Warnings = TypedDict("Warnings", {"Warnings": Sequence[str] | None}, total=False)


class Created(Warnings):
    ID: str


class BatchedResponse(TypedDict):
    Status: int
    Headers: dict[str, str]
    Body: str
