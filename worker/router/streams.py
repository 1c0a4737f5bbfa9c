"""Decides which endless streams end: the WebSockets and event streams of tasks that get no more requests.

Their clients would miss what the other tasks publish, and waiting gains nothing. HAProxy shows no headers or variables
of an open request, but it shows its priority. So a rule marks these streams with the smallest change of the priority.
"""

import re
from collections.abc import Collection

from core.model.router_messages import RouterState
from worker.router.layout import task_of

_MARK = 1
# Browsers reconnect only after a GET. Events in response to a POST are a long response, such as a chatbot's text.
RULES = f"""\
  acl is_websocket res.hdr(upgrade) -m str -i websocket
  acl has_events res.fhdr(content-type) -m beg -i text/event-stream
  http-response set-nice {_MARK} if {{ status 101 }} is_websocket || METH_GET has_events
"""
_LISTED = re.compile(r"^(0x[0-9a-f]+): .*? be=route\d+ srv=(\S+)", re.MULTILINE)
_MARKED = re.compile(rf"^  task=\S+ \(state=\S+ nice={_MARK} ", re.MULTILINE)
_SERVER = re.compile(r"^  backend=route(\d+) .*\n  server=(\S+)", re.MULTILINE)


class FormerServers:
    """Remembers the service of each task with open requests, because a state no longer has a task that must stop."""

    def __init__(self) -> None:
        self._service_ids: dict[str, str] = {}

    def update(self, state: RouterState, busy: Collection[str]) -> set[str]:
        """Return those of the tasks `busy` whose streams must end."""
        former = {task_id: owner for task_id, owner in self._service_ids.items() if task_id in busy}
        serving = {server.task_id: service.id for service in state.services for server in service.servers}
        self._service_ids = former | serving
        ending = {service.id for service in state.services if service.ends_streams}
        return {task_id for task_id, owner in former.items() if owner in ending and task_id not in serving}


def requests_to(task_ids: Collection[str], listing: str) -> list[str]:
    """Return the ids of the tasks' open requests in the output of `show sess`."""
    return [request_id for request_id, server in _LISTED.findall(listing) if task_of(server) in task_ids]


def server_of_stream(details: str) -> tuple[int, str] | None:
    """Return the backend and the server in the output of `show sess ID`; None unless it is an endless stream."""
    found = _SERVER.search(details)
    if found is None or not _MARKED.search(details):
        return None
    return int(found[1]), found[2]
