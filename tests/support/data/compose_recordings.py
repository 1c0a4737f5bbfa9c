"""Small compose projects, each with what the real Docker Compose has printed for it."""

import json
from collections.abc import Mapping
from pathlib import Path
from typing import Any

PATH = Path(__file__).with_suffix(".jsonl")
"""One project in each line. tests/compose/test_recordings.py writes the file."""
ROOT = "/ROOT"
"""Stands for the folder that contains the project."""


def recordings() -> dict[str, Any]:
    return {item["name"]: item for item in map(json.loads, PATH.read_text("utf-8").splitlines())}


def write_project(root: Path, files: Mapping[str, str]) -> Path:
    folder = root / "project"
    for name, text in files.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_bytes(text.encode())
    return folder
