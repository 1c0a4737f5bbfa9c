"""The feeds of a leader, in the order in which a node receives their messages."""

from typing import NamedTuple

from core.ids import IdSource
from manager.dispatcher.clock_feed import ClockFeed
from manager.dispatcher.feed import Feed
from manager.images.downloads import Downloader
from manager.images.feed import ImageFeed
from manager.networks.network_feed import NetworkFeed
from manager.networks.port_feed import PortFeed
from manager.routing.feed import OnTraffic, RouterFeed
from manager.state.replicator import Replicator
from manager.storage.feed import VolumeFeed


class Feeds(NamedTuple):
    """A node gets what its tasks need before the tasks, and the addresses of tasks before the ports that they serve."""

    networks: NetworkFeed
    router: RouterFeed
    volumes: VolumeFeed
    images: ImageFeed
    tasks: Feed
    ports: PortFeed
    clock: ClockFeed


def new_feeds(
    replicator: Replicator,
    ids: IdSource,
    tasks: Feed,
    downloader: Downloader | None = None,
    on_traffic: OnTraffic = lambda node_id, traffic, now: None,
) -> Feeds:
    """Return the feeds of a new term. `tasks` is the dispatcher's own feed."""
    term = tasks.term
    networks, volumes = NetworkFeed(term), VolumeFeed(term)
    images = ImageFeed(term, volumes, replicator, ids, downloader)
    router = RouterFeed(term, networks, on_traffic)
    return Feeds(networks, router, volumes, images, tasks, PortFeed(term, networks, tasks), ClockFeed(term))
