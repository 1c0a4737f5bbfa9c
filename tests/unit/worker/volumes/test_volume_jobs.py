"""How a node runs the jobs of volumes, and sends its reports."""

import asyncio

from core import codec
from core.errors import Unavailable
from core.model import LocalVolume, NodeVolumes, VolumeJob, VolumeJobKind, VolumeJobStatus, VolumeOrders
from tests.support.data.tasks import make_task
from tests.support.fakes.clock import ManualClock
from worker.volumes.interfaces import VolumeError
from worker.volumes.jobs import Jobs

JOB = VolumeJob("j", VolumeJobKind.BACKUP, name="data")


def started(run):
    """Start JOB, and return the `Jobs` and the list of its reported statuses."""
    reported = []

    def report():
        reported.extend(jobs.statuses(jobs.ended()))

    jobs = Jobs({JOB.kind: run}, ManualClock(), report, report)
    jobs.start(JOB)
    return jobs, reported


async def test_job_runs_once_and_reports_readiness_at_once_but_progress_once_a_second():
    async def run(job, report):
        report(VolumeJobStatus(is_ready=True))
        for copied in range(25):
            report(VolumeJobStatus(is_ready=True, copied=copied))
            await asyncio.sleep(0.11)
        return VolumeJobStatus(data_at=7)

    jobs, reported = started(run)
    await asyncio.sleep(2.9)
    jobs.start(JOB)
    progress = [VolumeJobStatus("j", is_ready=True, copied=copied) for copied in (0, 9, 19)]
    assert reported == [*progress, VolumeJobStatus("j", is_done=True, data_at=7)]
    await asyncio.sleep(10)
    assert all(status.is_done for status in reported[3:])
    jobs.keep_only(())
    assert jobs.statuses({"j"}) == ()


async def test_pause_is_reported_at_once_and_stays_in_the_result_of_a_failed_job():
    async def run(job, report):
        report(VolumeJobStatus(pause=5))
        report(VolumeJobStatus(copied=1))
        raise VolumeError("no space")

    _, reported = started(run)
    await asyncio.sleep(0.1)
    assert [(status.pause, status.error) for status in reported] == [(5, ""), (5, "no space")]


async def test_errors_end_a_job_and_unexpected_ones_hide_their_text():
    async def refuse(job, report):
        raise VolumeError("no space")

    async def crash(job, report):
        raise KeyError("password")

    results = [started(run)[1] for run in (refuse, crash)]
    await asyncio.sleep(1)
    assert [status.error for (status,) in results if status.is_done] == [
        "no space",
        "internal error (KeyError); see the node's log",
    ]


class Volumes:
    features = ("restic",)

    def offer(self, orders, send):
        self.send = send


async def ordered_session(cluster):
    session = await cluster.managers["m1:2377"].session()
    session.welcome()
    session.send(volumes=codec.encode(VolumeOrders()))
    await asyncio.sleep(0.1)
    return session


async def test_equal_report_is_sent_once_in_each_session(cluster, start_agent):
    volumes = Volumes()
    start_agent(volumes=volumes)
    for _ in range(2):
        session = await ordered_session(cluster)
        for _ in range(3):
            volumes.send(NodeVolumes())
            await asyncio.sleep(0.1)
        assert session.count("volumes") == 1
        session.fail(Unavailable("gone"))


async def test_report_of_volumes_precedes_the_status_of_tasks(cluster, start_agent):
    volumes = Volumes()
    start_agent(volumes=volumes)
    session = await ordered_session(cluster)
    session.complete(make_task())
    await asyncio.sleep(0.1)
    session.incremental(make_task("next"))  # its status waits for the acknowledgement
    await asyncio.sleep(0.1)
    session.ack_all()
    volumes.send(NodeVolumes((LocalVolume("data"),)))
    await asyncio.sleep(0.1)
    assert [message.WhichOneof("body") for message in session.received[-2:]] == ["volumes", "status"]


async def test_newly_installed_program_is_registered_without_a_restart(cluster, start_agent):
    volumes = Volumes()
    start_agent(volumes=volumes, version="1.2.3")
    await ordered_session(cluster)
    volumes.features = ("restic", "rsync")
    description = (await ordered_session(cluster)).received[0].register.description
    assert (description.version, description.volume_features) == ("1.2.3", ["restic", "rsync"])
