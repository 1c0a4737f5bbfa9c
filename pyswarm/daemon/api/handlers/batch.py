"""Several reads in one request, which saves a far client its round trips."""

import asyncio
import re

from aiohttp import web

from core.errors import InvalidArgument
from pyswarm.common import api
from pyswarm.common.http import json_response
from pyswarm.daemon.api.many_services import compute
from pyswarm.daemon.http.audit import REFUSED
from pyswarm.daemon.http.request import flag, read_large_body
from pyswarm.daemon.http.subrequest import Subrequest
from pyswarm.daemon.wire.batch import MOST_BYTES, BatchedRead, read_batch
from pyswarm.daemon.wire.fields import Fields

_AT_ONCE = 25
_VERSION = re.compile(r"^/v[\d.]+")
_READS = re.compile(
    r"GET /(info|swarm|services|networks|secrets|configs|distribution/.+/json)"
    r"|GET /pyswarm/(findings|risks|paths|volumes|services/[^/]+/(findings|volumes)|stacks/[^/]+/(env|releases))"
    r"|POST /pyswarm/((services|networks|routes)/check|services/volumes|hazards|stacks/[^/]+/policy)"
    r"|POST /pyswarm/(secrets|configs)/[^/]+/compare"
)
"""They change nothing, and their responses are no streams."""
_DRY_RUNS = re.compile(r"POST /pyswarm/stacks/[^/]+/releases")


async def serve(request: web.Request) -> web.Response:
    """Serve up to 2,000 `Reads` at the same time, and return a list with the `Status`, `Headers` and `Body` of each.

    A read has a `Path` with its query, a `Body` if it is a POST, and `RegistryAuth` for `X-Registry-Auth`. In a body,
    `{"$Spec": 0}` stands for the first of the batch's `Specs`. Each read needs the same role, and gets the same line in
    the audit trail, as a request of its own. A response's `Body` is a string, and only errors have `Headers`.
    A batch takes the lists, lookups, checks and dry runs of `stack plan`, `stack deploy` and `status`; with any other
    call, it gets the status 400. With `Guarded`, the other reads wait for the first one, and are left out if that is
    refused. So are further reads after 64 MiB of responses. Their responses are `null`.
    The request can have `Content-Encoding: deflate`, and the response follows `Accept-Encoding`.
    """
    body = await read_large_body(request, "a batch", "split it")
    reads, is_guarded = await compute(len(Fields(body).items("Specs")), lambda: read_batch(Fields(body)))
    responses = await _Batch(request, reads).serve(is_guarded)
    response = json_response(responses)
    response.enable_compression()
    return response


class _Batch:
    """Raises InvalidArgument unless a batch may have all these `reads`."""

    def __init__(self, request: web.Request, reads: list[BatchedRead]) -> None:
        self._reads = reads
        self._parts = [Subrequest(request, read.method, read.target, read.headers) for read in reads]
        for part in self._parts:
            _check_is_read(part.request)
        self._responses: list[api.BatchedResponse | None] = [None] * len(reads)
        self._waiting = iter(range(len(reads)))
        self._bytes = 0

    async def serve(self, is_guarded: bool) -> list[api.BatchedResponse | None]:
        if is_guarded:
            await self._serve_one(next(self._waiting))
        if REFUSED not in self._parts[0].request:
            await asyncio.gather(*(self._serve_waiting() for _ in self._reads[:_AT_ONCE]))
        return self._responses

    async def _serve_waiting(self) -> None:
        for number in self._waiting:
            if self._bytes > MOST_BYTES:
                return
            await self._serve_one(number)
            await asyncio.sleep(0)  # a handler may never wait, and would then delay heartbeats

    async def _serve_one(self, number: int) -> None:
        response, body = await self._parts[number].serve(b"".join(self._reads[number].pieces))
        self._bytes += len(body)
        self._responses[number] = {
            "Status": response.status,
            "Headers": dict(response.headers) if response.status >= 400 else {},
            "Body": body.decode(errors="replace"),
        }


def _check_is_read(request: web.Request) -> None:
    # The router also matches this form of the path, in which a slash of a name is still encoded.
    call = f"{request.method} {_VERSION.sub('', request.rel_url.path_safe)}"
    is_dry_run = _DRY_RUNS.fullmatch(call) and flag(request, "dryRun")
    if not (is_dry_run or _READS.fullmatch(call)):
        raise InvalidArgument(f"a batch cannot have the call {call}: send it alone")
