"""Suggests pyswarm's own settings for a service with the labels of the tool swarm-cronjob."""

import json
from collections.abc import Iterator

from core.settings.cron import CRON as CRON_LABEL
from core.settings.cron import OVERLAP, SWARM_CRONJOB, TIMEZONE
from pyswarm.client.compose.document import KeyWarning
from pyswarm.client.compose.families import family_labels
from pyswarm.client.compose.section import Section
from pyswarm.client.inputs.families import CRON

_SCHEDULE = f"{SWARM_CRONJOB}schedule"


def cronjob_advice(service: Section) -> Iterator[str]:
    """Yield a warning with the equivalent of these labels. Raise StackError if the service has both kinds."""
    written = service.section("deploy").section("labels")
    if _SCHEDULE not in written:
        return
    if family_labels(service, CRON):
        written.fail(_SCHEDULE, f"the job would run twice: remove the labels {SWARM_CRONJOB}*")
    schedule = written.text(_SCHEDULE).strip()
    is_known = CRON.valid({CRON_LABEL: schedule}) is not None
    skips = written.text(f"{SWARM_CRONJOB}skip-running").lower() == "true"
    mode = "global-job" if service.section("deploy").text("mode") == "global" else "replicated-job"
    replicas = written.text(f"{SWARM_CRONJOB}replicas")
    lines = [
        f"only the tool swarm-cronjob reads the labels {SWARM_CRONJOB}*. To let pyswarm run the job, remove the "
        "service, and deploy it with these settings in place of those labels and of `replicas: 0`:",
        "    deploy:",
        f"      mode: {mode}",
        *([f"      replicas: {replicas}"] if replicas and mode == "replicated-job" else []),
        "      labels:",
        f"        {CRON_LABEL}: {json.dumps(schedule)}" + ("" if is_known else '  # rewrite it like "*/5 * * * *"'),
        f"        {OVERLAP}: {'skip' if skips else 'replace'}",
        f"        {TIMEZONE}: UTC  # or the TZ of swarm-cronjob",
    ]
    yield KeyWarning(written.table.place_of(_SCHEDULE), service.path, "\n".join(lines) + "\n")
