"""The variables that the cluster stores for a stack. They take the place of the project's `.env`."""

from dataclasses import dataclass, field

from core.model.meta import Meta


@dataclass(frozen=True, slots=True)
class Environment:
    """Exists while the stack has a variable, even if the stack is not deployed."""

    id: str
    meta: Meta = field(default_factory=Meta)
    stack: str = ""
    variables: frozendict[str, str] = field(default=frozendict(), repr=False)
