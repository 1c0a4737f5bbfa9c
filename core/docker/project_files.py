"""The archives in which files of a project reach the nodes. Each is the only layer of a stored image."""

ROOT = "content"
"""The name of an archive's first entry: the file, or the folder that contains all other entries."""
MAX_BYTES = 1 << 30
"""The limit for the sum of the sizes of an archive's files."""
MAX_ENTRIES = 100_000
MAX_NAME = 1024
"""The limit for the length of an entry's path, in bytes."""
USUAL_USER = 1000
"""The id of a Linux system's first user and group, which most images also use for a user other than root."""
PLACEHOLDERS = frozenset({".gitkeep", ".gitignore", ".keep", ".empty", ".DS_Store", "lost+found"})
"""A folder with only these entries is empty."""

CONTENT_LABEL = "pyswarm.first-content"
"""A label of volumes: a fingerprint of the deployed files, without databases. It is missing if there were none."""
SINGLE_FILE_LABEL = "pyswarm.single-file"
"""A label of volumes that stand for a file, not for a folder. The file is in the volume's root."""
FILES_LABEL = "pyswarm.first-files"
"""A label of volumes: the reference of the archive that has filled the volume."""
