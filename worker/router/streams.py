"""Decides which endless streams end: the WebSockets and event streams of tasks that get no more requests.

Their clients would miss what the other tasks publish, and waiting gains nothing. HAProxy shows no headers or variables
of an open request, but it shows its priority. So a rule marks these streams with the smallest changes of the priority.

An event stream may also be finite, and carry the result of a job. Nothing in its response shows that, so a young one
gets some time to finish.
"""

import re
from collections import deque
from collections.abc import Collection

from core.model.router_messages import RouterState
from worker.router.layout import task_of

YOUNG = 10.0
"""The seconds after its request in which an event stream is not ended."""
_WEBSOCKET = 1
_EVENTS = 2
_IDS = 2**32
# Browsers reconnect only after a GET. Events in response to a POST are a long response, such as a chatbot's text.
RULES = f"""\
  acl is_websocket res.hdr(upgrade) -m str -i websocket
  acl has_events res.fhdr(content-type) -m beg -i text/event-stream
  http-response set-nice {_WEBSOCKET} if {{ status 101 }} is_websocket
  http-response set-nice {_EVENTS} if METH_GET has_events
"""
_LISTED = re.compile(r"^(0x[0-9a-f]+): .*? be=route\d+ srv=(\S+)", re.MULTILINE)
_MARK = re.compile(rf"^  task=\S+ \(state=\S+ nice=({_WEBSOCKET}|{_EVENTS}) ", re.MULTILINE)
_NUMBER = re.compile(r"\A0x[0-9a-f]+: \S+ id=(\d+) ")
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


class RequestAges:
    """Finds young requests by their serial numbers. The age that HAProxy 2.6 shows has a connection's idle time."""

    def __init__(self) -> None:
        self._counts: deque[tuple[float, int]] = deque()
        """Times, and how many requests the worker had had by then. Only the first may be older than `YOUNG`."""

    def note(self, count: int, now: float) -> None:
        self._counts.append((now, count))
        while len(self._counts) > 1 and self._counts[1][0] <= now - YOUNG:
            self._counts.popleft()

    def is_young(self, number: int) -> bool:
        """Return whether the request may be younger than `YOUNG`. Call `note` first."""
        first_time, first_count = self._counts[0]
        if first_time > self._counts[-1][0] - YOUNG:
            return True
        return (number - first_count) % _IDS < _IDS // 2  # the numbers wrap around


def requests_to(task_ids: Collection[str], listing: str) -> list[str]:
    """Return the ids of the tasks' open requests in the output of `show sess`."""
    return [request_id for request_id, server in _LISTED.findall(listing) if task_of(server) in task_ids]


def server_of_stream(details: str, ages: RequestAges) -> tuple[int, str] | None:
    """Return the backend and the server in the output of `show sess ID`; None unless it is an endless stream."""
    found = _SERVER.search(details)
    mark = _MARK.search(details)
    number = _NUMBER.search(details)
    if found is None or mark is None or number is None:
        return None
    if int(mark[1]) == _EVENTS and ages.is_young(int(number[1])):
        return None
    return int(found[1]), found[2]
