"""Finds the labels that may hold a password."""

import re

from core.settings.volumes import BACKUP_BEFORE

HIDDEN = "(hidden)"
_SECRET_LABEL = re.compile(r"pass|secret|token|auth|key|credential|://[^/]*@", re.IGNORECASE)


def is_confidential_label(name: str, value: object) -> bool:
    if name.startswith(("pyswarm.", "com.docker.")):
        return name == BACKUP_BEFORE
    return bool(_SECRET_LABEL.search(f"{name} {value}"))
