"""The label `pyswarm.avoid-outliers`."""

from dataclasses import dataclass

from core.settings.label_families import Family, boolean, setting

LABEL = "pyswarm.avoid-outliers"


@dataclass(frozen=True, slots=True)
class OutlierSettings:
    are_avoided: bool = setting(
        LABEL,
        boolean,
        "",
        "Routes avoid a task that fails or hangs clearly more often than the others.",
        default="true",
    )


FAMILY = Family("outliers", LABEL, OutlierSettings)
