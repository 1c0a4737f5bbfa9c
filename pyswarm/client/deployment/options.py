"""The choices of a deployment."""

from typing import Literal, NamedTuple

from core.clock import SECOND
from core.settings.releases import SAFE, Revert

DEFAULT_TIMEOUT = 600 * SECOND


class DeployOptions(NamedTuple):
    prune: bool = False
    """Whether to remove the stack's services that are no longer in the files."""
    services: tuple[str, ...] = ()
    """The short or full names of the services to deploy; empty for all."""
    resolve_image: Literal["always", "changed", "never"] = "always"
    """When to read an image's digest from its registry."""
    moved_tags: Literal["keep", "update"] | None = None
    """Whether databases and queues get the newer images of their tags; None if the files decide."""
    with_registry_auth: bool = False
    """Whether to send the credentials that `docker login` has saved."""
    wait: bool = False
    """Whether to wait until the services have converged."""
    until_live: bool = False
    """Whether the wait ends when the change serves, before its watch is over."""
    timeout: int | None = None
    """The limit of the wait in nanoseconds: 0 for no limit, None for the default."""
    rollback_on_failure: bool | None = None
    """Whether to return to the earlier state after a failure; None if the policy decides."""
    accept_errors: bool = False
    """Whether requests that fail in the watch only cause a warning."""
    strict: bool = False
    """Whether a release fails if it would be kept although paths became worse."""
    skip_smoke_tests: bool = False
    policy: str | None = None
    """The release policy. `with_cluster_settings` replaces None by the cluster's."""
    has_default_name: bool = False
    """Whether the command does not name the stack."""
    share_data: bool = False
    """Whether a service may write to a volume beside a service that has left the files, or that another stack has."""
    message: str = ""
    """The user's description of the release."""
    ttl: int | None = None
    """The time in nanoseconds after which the cluster removes the stack; 0 ends an earlier ttl."""
    project_paths: Literal["node", "copy"] | None = None
    """Whether bind mounts of `./`, `../` and `~` mean paths on the nodes, or files that the deployment copies."""
    leave_data: tuple[str, ...] = ()
    """Paths of the project whose mounts may lose the data that they have in the cluster."""
    build: bool = False
    """Whether to build even if the inputs are unchanged, or if a registry has the service's image."""
    no_cache: bool = False
    """Whether to build without the engine's cache."""
    pull: bool = False
    """Whether builds pull newer versions of their base images."""
    builder: Literal["auto", "client", "node"] = "auto"
    """Which engine builds."""
    images_from: str = ""
    """The stack whose images the services get, in place of builds and of the registries' newest."""

    @property
    def is_safe(self) -> bool:
        return self.policy == SAFE

    @property
    def revert(self) -> Revert:
        if self.rollback_on_failure is None and self.is_safe:
            return Revert.DEFAULT
        return Revert.ALWAYS if self.rollback_on_failure else Revert.NEVER

    @property
    def rebuilds(self) -> bool:
        return self.build or self.no_cache or self.pull

    def copies_files(self, is_remote: bool) -> bool:
        """Return whether the project's files are copied to the cluster. By default, a remote client copies them."""
        return is_remote if self.project_paths is None else self.project_paths == "copy"
