"""What the commands that change a service do after the change."""

from collections.abc import Collection

from pyswarm.cli.output.printing import print_text
from pyswarm.cli.output.progress import Console
from pyswarm.cli.volume.notes import print_problems_of
from pyswarm.client.connection import Client, path_to
from pyswarm.client.deployment.service_waiting import wait_until_converged
from pyswarm.client.texts.workloads import schedule_line
from pyswarm.client.workloads import is_cron_job
from pyswarm.common import api


def follow_change(
    client: Client,
    service: api.ChangedService,
    reference: str,
    detach: bool,
    quiet: bool = False,
    unrelated: Collection[str] = (),
) -> None:
    """Wait for a service that the user has changed. With `detach`, only print its schedule and volume problems."""
    if detach:
        print_problems_of(client, [service])
        if (
            not quiet
            and is_cron_job(service["Spec"])
            and "Cron" in (job := client.get(path_to("/services", reference)))
        ):
            print_text(schedule_line(job), err=True)  # scripts read the service's id from standard output
    else:
        wait_until_converged(client, service, reference, Console(quiet), unrelated)
