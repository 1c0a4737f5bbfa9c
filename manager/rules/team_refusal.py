"""A broken rule of a team's policy, and the way in which an admin can lift it."""

import shlex
from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class Refusal:
    team: str
    what: str
    flag: str = ""
    """The flag of `team update` that lifts the rule, quoted for a shell."""
    drawback: str = ""
    """Why the flag is not advised."""
    is_team_stored: bool = True

    @property
    def advised_flag(self) -> str:
        return "" if self.drawback else self.flag

    @property
    def reason(self) -> str:
        return f"the policy of team {self.team} refuses {self.what}"

    def __str__(self) -> str:
        if not self.flag:
            return f"{self.reason}. No exception allows it"
        if self.drawback:
            return f"{self.reason}. An admin could give the team `{self.flag}`, but {self.drawback}"
        command = f"pyswarm team update {self.team} " if self.is_team_stored else ""
        return f"{self.reason}. An admin can allow it with `{command}{self.flag}`"


def allow_flag(exception: str) -> str:
    """Return the flag for an exception that contains a deployer's text. A comma would begin a second exception."""
    return "" if "," in exception else f"--allow {shlex.quote(exception)}"
