"""`image push`, `image rm` and `image prune`."""

import os

import click
from click.shell_completion import CompletionItem

from core.docker.images import CLUSTER_REGISTRY, KEPT_BUILDS
from core.errors import PyswarmError
from core.units import format_size
from pyswarm.cli.image.show import images_argument
from pyswarm.cli.output.printing import confirm, print_once, print_text
from pyswarm.cli.output.progress import Console
from pyswarm.cli.parsing.commands import Completions, command, for_each
from pyswarm.cli.parsing.options import COUNT, POSITIVE_DURATION
from pyswarm.client.connection import ApiPath, Client
from pyswarm.client.errors import fail_if
from pyswarm.client.images.builders import BUILDS
from pyswarm.client.images.local import name_in_cluster, push_image
from pyswarm.client.images.upload import IMAGES, image_path, report_deletions
from pyswarm.common import api
from pyswarm.common.builds.docker import Docker

_WHEN_FREED = (
    "Connected nodes free this space now. Layers that a push, a deployment or a backup has just used stay for an hour."
)


def _complete_local(ctx: click.Context, param: click.Parameter, incomplete: str) -> Completions:
    try:
        names = Docker(os.environ).run("image", "ls", "--format={{.Repository}}:{{.Tag}}", timeout=2).split()
    except PyswarmError:
        return []
    return [CompletionItem(name) for name in sorted(names) if name.startswith(incomplete) and "<none>" not in name]


@command(
    "push",
    f"Store IMAGE of this machine's Docker Engine in the cluster, as {CLUSTER_REGISTRY}/NAME. Only missing layers are "
    "sent. By default, NAME is the image's name without its registry.",
)
@click.argument("image", shell_complete=_complete_local)
@click.argument("name", metavar="[NAME[:TAG]]", default="")
@click.option("-q", "--quiet", is_flag=True, help="Only display the image's reference.")
@click.pass_obj
def push(client: Client, image: str, name: str, quiet: bool) -> None:
    name, tag = name_in_cluster(name or image)
    stored = push_image(client, Docker(os.environ), image, name, tag, Console(quiet).start_progress())
    report_deletions(stored, print_once)
    print_text(stored["Reference"] if quiet else f"Stored {CLUSTER_REGISTRY}/{name}:{tag}@{stored['Digest']}")


@command("rm", "Remove one or more images, with all their tags. Images that services use or may roll back to are kept.")
@images_argument
@click.pass_obj
def remove(client: Client, references: tuple[str, ...]) -> None:
    def delete(reference: str) -> None:
        client.delete(image_path(reference))
        print_text(reference)

    fail_if(for_each(references, delete))


@command("prune", "Remove unused images. The cluster also does this by itself, with the default values.")
@click.option(
    "--keep",
    type=COUNT,
    help=f"Keep this many of the newest images of each name (default {KEPT_BUILDS}). Without it, pushed tags stay too.",
)
@click.option("--min-age", type=POSITIVE_DURATION, help="Keep images that were pushed within this time (default 1h).")
@click.option("--dry-run", is_flag=True, help="Only show what would be removed.")
@click.option("-f", "--force", is_flag=True, help="Do not prompt for confirmation.")
@click.pass_obj
def prune(client: Client, keep: int | None, min_age: int | None, dry_run: bool, force: bool) -> None:
    if not (force or dry_run or confirm("WARNING! This will remove older images that no service or rollback needs.")):
        return
    limits = {name: value for name, value in (("Keep", keep), ("MinAge", min_age)) if value is not None}
    result = client.post(ApiPath[api.PrunedImages](f"{IMAGES}/prune"), {**limits, "DryRun": dry_run})
    if not dry_run:
        client.delete(f"{BUILDS}/pieces")
    if deleted := result["ImagesDeleted"]:
        print_text("\n".join(["Would delete:" if dry_run else "Deleted Images:", *deleted, ""]))
    print_text(f"Total {'reclaimable' if dry_run else 'reclaimed'} space: {format_size(result['SpaceReclaimed'])}")
    if result["SpaceReclaimed"] and not dry_run:
        print_text(_WHEN_FREED, err=True)
