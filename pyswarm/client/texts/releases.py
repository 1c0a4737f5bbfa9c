"""Texts for the API's releases. This module does no I/O."""

from collections.abc import Iterator, Sequence

from core.clock import SECOND
from core.settings.releases import FOR_DATA, PENDING_TESTS, Action, Cause, Pools, Progress, SmokeState, Spared, State
from core.units import format_duration
from pyswarm.client.formatting import seconds_of
from pyswarm.client.texts.watch import worse_note
from pyswarm.common import api

_SHORT_COMMIT = 7
_SPARED: dict[str, str] = {
    Spared.ONE_SHOT: "a one-shot service",
    Spared.FIRST_RELEASE: "it has no earlier release",
    Spared.PAUSED: "its failure_action is pause",
    Spared.DATA: "its new image may have converted its data",
    Spared.RETURNED: "its earlier version has failed on its data, so it has the new one again",
    Spared.NEEDED: "a service that keeps its new version depends on it",
    Spared.GROUP: "its revert would restart a task that is converting its data",
}


def changed_services(release: api.Release | None) -> list[api.ReleasedService]:
    """Return the entries of the services that the release creates, updates, runs or removes."""
    services = release.get("Services", ()) if release else ()
    return [item for item in services if item["Action"] not in (Action.KEEP, Action.SKIP)]


def started_services(release: api.Release | None) -> list[api.ReleasedService]:
    """Return the entries of the stopped services that the release starts."""
    return [item for item in changed_services(release) if item.get("WasStopped") and item["Action"] != Action.REMOVE]


def commit_of(release: api.Release | api.ImageRelease) -> str:
    """Return the short commit, with `-dirty` if its files had changes; an empty string if there is no commit."""
    return str(release.get("Commit", ""))[:_SHORT_COMMIT] + ("-dirty" if release.get("Dirty") else "")


def author_of(release: api.Release) -> str:
    """Return the user and the machine that have sent the release."""
    return "@".join(filter(None, (release.get("ClientUser"), release.get("ClientHost")))) or release.get("By", "")


def message_of(release: api.Release) -> str:
    """Return the user's message in one line. That of a rollback or a promotion also names the source."""
    source = _source_of(release)
    parts = (source[:1].upper() + source[1:], " ".join(release.get("Message", "").split()))
    return ": ".join(filter(None, parts)) or ("Restart" if release.get("IsRestart") else "")


def _source_of(release: api.Release) -> str:
    """Return from which release a rollback or a promotion comes; an empty string for other releases."""
    if "ImagesFrom" in release:
        stack, _, number = release["ImagesFrom"].rpartition("/")
        return f"promotion of release {number} of {stack}"
    if restored := release.get("Restores") or release.get("RollbackTo"):
        return f"rollback to release {restored}"
    return f"rollback to before release {release['Undoes']}" if release.get("Undoes") else ""


def heading(release: api.Release) -> str:
    """Return a line like `Release 8 of shop, commit 3fa9c1d: 2 services change, 4 are unchanged`."""
    changed = len(changed_services(release))
    kept = sum(item["Action"] == Action.KEEP for item in release["Services"])
    commit = commit_of(release) and f"commit {commit_of(release)}"
    source = ", ".join(filter(None, (_source_of(release), commit)))
    verb = "restart" if release.get("IsRestart") else "change"
    counts = f"1 service {verb}s" if changed == 1 else f"{changed} services {verb}"
    counts += f", {kept} {'is' if kept == 1 else 'are'} unchanged" if kept else ""
    return f"Release {release['Number']} of {release['Stack']}{source and f', {source}'}: {counts}"


def progress_of(item: api.ReleasedService) -> str:
    """Return how far a release has come with one of its services."""
    count = f"{item.get('Running', 0)} out of {item.get('Desired', 0)}"
    tasks = f"{count} tasks"
    if item.get("Testable"):
        return "its new tasks are ready, and get clients after the smoke test"
    if item.get("Pools") == Pools.OLD:
        return "open connections still use the old tasks, until these stop"
    if item.get("Pools") == Pools.NEW:
        return "open connections have moved to the new tasks; the watch counts from now"
    if item.get("Switched"):
        return "new connections go to the new tasks; the old ones stay during the watch"
    if "Switched" in item:
        until = f" until these are ready too: {', '.join(item['WaitsFor'])}" if item.get("WaitsFor") else ""
        return f"{count} new tasks are ready; the old ones serve{until}"
    if item.get("SmokeTest") in PENDING_TESTS and item["Progress"] == Progress.UPDATING:
        return "testing" if item["SmokeTest"] == SmokeState.DUE else "testing again, after a node's fault"
    match item["Progress"]:
        case Progress.WAITING if item["Name"] in item.get("WaitsFor", ()):
            return "waits for its run in an earlier release"
        case Progress.WAITING if item.get("WaitsFor"):
            return f"waits for {', '.join(item['WaitsFor'])}"
        case Progress.WAITING:
            return "removing" if item["Action"] == Action.REMOVE else "starting"
        case Progress.UPDATING:
            return tasks
        case Progress.WATCHING:
            return f"{tasks}, waiting to verify that they are stable"
        case Progress.RETIRING:
            return "waiting for the old tasks to finish their requests and stop"
        case Progress.DONE if item["Action"] == Action.REMOVE:
            return "removed"
        case Progress.DONE if "SmokeTest" in item:
            return "passed"
        case Progress.DONE:
            return "complete" if item.get("OneShot") else "converged"
    return item["Progress"]


def backup_progress(release: api.Release) -> dict[str, str]:
    """Return how far the release has come with each of its backups, by the volume's name."""
    texts = {}
    for backup in release.get("Backups", ()):
        if "Snapshot" in backup:
            texts[backup["Volume"]] = f"backed up as snapshot {backup['Snapshot']}"
        elif release["State"] == State.RUNNING:
            texts[backup["Volume"]] = "backing up"
    return texts


def backups_of(release: api.Release) -> str:
    """Return the release's complete backups, like `shop_data: 4f2a9c1e`."""
    backups = release.get("Backups", ())
    return ", ".join(f"{item['Volume']}: {item['Snapshot']}" for item in backups if "Snapshot" in item)


def backup_notes(response: api.ReleaseResult) -> list[str]:
    """Return a note for each backup that a planned release would make."""
    backups = response.get("Release", {}).get("Backups", ())
    return [f"note: volume {item['Volume']} is backed up before the release" for item in backups]


def cause_of(cause: api.ReleaseCause) -> str:
    return ": ".join(filter(None, (cause.get("Service"), cause["Message"])))


def _how_to_restore(release: api.Release) -> Iterator[str]:
    """Yield the commands that restore the data, first those from before all failed migrations."""
    heading = "If the release has damaged the data, restore its backup. This also undoes all later writes:"
    if first := release.get("FirstFailure"):
        yield f"Release {first['Number']} may have damaged the data already. To undo it and all later writes, run:"
        yield from (f"    {command}" for command in first["RestoreCommands"])
        heading = f"Only if the data was sound after release {first['Number']}, restore this release's backup instead:"
    if commands := release.get("RestoreCommands"):
        yield heading
        yield from (f"    {command}" for command in commands)


def _with_converted_data(release: api.Release) -> list[api.ReleasedService]:
    """Return the services whose earlier versions may be unable to read their data."""
    failed = release["RevertCause"].get("Service") if "RevertCause" in release else None
    exposed = [item for item in release["Services"] if "Volumes" in item]
    return [item for item in exposed if item.get("NotReverted") in FOR_DATA or item["Name"] == failed]


def _how_to_go_back(release: api.Release, converted: Sequence[api.ReleasedService]) -> Iterator[str]:
    """Yield the commands that restore the earlier data and version. A task that runs would convert the data again."""
    yield "To go back, restore a backup from before this release, unless the earlier version can read the present data:"
    yield "    pyswarm service scale " + " ".join(f"{item['Name']}=0" for item in converted)
    for volume in sorted({volume for item in converted for volume in item["Volumes"]}):
        if volume.startswith("/"):
            yield f"    # pyswarm has no backups of {volume}: restore your own copy"
            continue
        yield f"    pyswarm volume backups {volume}"
        yield f"    pyswarm volume restore {volume} --from SNAPSHOT"
    if command := _command_to_return(release):
        yield "Then deploy the earlier files, or run:"
        yield f"    {command}"
    else:
        yield "Then deploy the earlier files."


def _command_to_return(release: api.Release) -> str:
    """Return the rollback that leads away from a release that has not succeeded; empty if there is none."""
    command = f"pyswarm stack rollback {release['Stack']}"
    # Without a number, a rollback skips a reverted release, and repeats a failed rollback.
    if release["State"] == State.REVERTED or release.get("IsRollback"):
        return f"{command} {release['Previous']}" if "Previous" in release else ""
    return command


def spared_lines(release: api.Release) -> Iterator[str]:
    """Yield a line for each service that the revert has left alone."""
    for item in release["Services"]:
        if (reason := item.get("NotReverted")) and "SmokeTest" not in item:
            yield f"Not undone: {item['Name']} ({_SPARED.get(reason, reason)})"


def ending(release: api.Release, errors: Sequence[str] = (), mounted: Sequence[str] = ()) -> Iterator[str]:
    """Yield the lines that say how a release has ended, and which state the stack has.

    `errors` are those that the stack's services have after a revert. `mounted` are the nodes' paths of the
    services whose earlier versions fail too.
    """
    stack = release["Stack"]
    name = f"Release {release['Number']}"
    if release["State"] == State.SUCCEEDED:
        seconds = round(seconds_of(release["EndedAt"]) - seconds_of(release["CreatedAt"]))
        yield f"{name} succeeded in {format_duration(seconds * SECOND)}{worse_note(release)}"
        return
    if release["State"] == State.SUPERSEDED:
        yield f"{name} was superseded, and is not reverted. See `pyswarm stack releases {stack}`"
        return
    yield from spared_lines(release)
    yield from _how_to_restore(release)
    converted = _with_converted_data(release)
    if converted:
        yield from _how_to_go_back(release, converted)
    if release["State"] == State.REVERTED:
        verb = "cancelled and reverted" if release["Cause"]["Code"] == Cause.CANCELLED else "reverted"
        stopped = [item["Name"] for item in started_services(release) if "NotReverted" not in item]
        if errors:
            yield f"{name} was {verb}, but the earlier version does not work either:"
            yield from (f"    {error}" for error in errors)
            yield from _not_restored(mounted)
        elif stopped:
            yield f"{name} was {verb}. Stopped as before: {', '.join(sorted(stopped))}"
        elif release.get("Previous"):
            yield f"{name} was {verb}: release {release['Previous']} serves"
        else:
            yield f"{name} was {verb}"
        return
    if failure := release.get("RevertCause"):
        yield f"The revert has failed too: {cause_of(failure)}"
        yield from _not_restored(mounted)
    elif release["Cause"]["Code"] == Cause.BACKUP_FAILED:
        yield f"{name} failed before it changed any service"
        return
    if release.get("IsRestart"):  # a rollback would undo the deployment before it
        yield f"{name} failed. See `pyswarm stack explain {stack}`"
        return
    if converted and failure:
        yield f"{name} failed. Its new image may have converted the data: deploy a version that reads it, or go back"
        return
    if converted:
        yield f"{name} failed. A task that still converts its data goes on: see `pyswarm stack explain {stack}`"
        return
    if release.get("IsRollback"):
        yield f"{name} failed. Its changes stay, but a service whose new tasks fail in a switch keeps its old ones"
        if command := _command_to_return(release):
            yield f"Correct the cause and deploy again, or return to the last release that succeeded: {command}"
        return
    existed = any(item["Action"] != Action.CREATE for item in release["Services"])
    yield f"{name} failed. {what_stays(stack, existed)}"


def _not_restored(mounted: Sequence[str]) -> Iterator[str]:
    if mounted:
        yield f"A revert does not restore mounted files. If you have changed one, undo that: {', '.join(mounted)}"


def not_deployed(stack: str, existed: bool) -> str:
    """Return the last line after --rollback-on-failure has undone a deployment."""
    return f"{stack} was not deployed: {'its earlier state is back' if existed else 'all its new objects are removed'}"


def what_stays(stack: str, existed: bool) -> str:
    """Return advice after a failure that was not undone. `existed` is whether the stack had services before."""
    return (
        f"The changes so far stay in the cluster. Correct the cause and deploy again, or {how_to_undo(stack, existed)}"
    )


def how_to_undo(stack: str, existed: bool) -> str:
    undo = "return to the earlier state: pyswarm stack rollback" if existed else "remove the stack: pyswarm stack rm"
    return f"{undo} {stack}"


def ttl_note(stack: str, ttl: int) -> str:
    """Return what a deployment with this ttl (ns) means."""
    if not ttl:
        return f"note: after this deployment, stack {stack} has no ttl, and stays until you remove it"
    return f"note: {format_duration(ttl)} after its last deployment, stack {stack} is removed with its volumes' data"


def input_texts(inputs: api.ReleaseInputs) -> dict[str, str]:
    """Return what a deployment has read, with the keys `files`, `profiles` and `variables`."""
    sources = [*inputs["EnvFiles"], "the stored ones"] if inputs["StoredVariables"] else inputs["EnvFiles"]
    return {
        "files": ", ".join(inputs["Files"]),
        "profiles": ", ".join(inputs["Profiles"]) or "none",
        "variables": ", ".join(sources) or "only the shell's",
    }


def inputs_text(inputs: api.ReleaseInputs) -> str:
    """Return what a deployment has read, in one line."""
    return "; ".join(f"{kind}: {text}" for kind, text in input_texts(inputs).items())
