"""Write a node's archive for a wheel. Usage: archive.py WHEEL ARCHITECTURE FILE"""

import sys
import zipfile
from pathlib import Path

from core.errors import PyswarmError
from pyswarm.client.archive.build import archive_of


def main() -> None:
    wheel, architecture, file = sys.argv[1:]
    with zipfile.ZipFile(wheel) as opened:
        files = {path: opened.read(path) for path in opened.namelist()}
    try:
        Path(file).write_bytes(archive_of(files, architecture))
    except PyswarmError as error:
        sys.exit(f"package: {error.message}")


if __name__ == "__main__":
    main()
