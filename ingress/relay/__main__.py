"""The command `python -m ingress.relay --control PATH`, with which the daemon starts the relay."""

import argparse
import gc
import os
import resource
import signal
import sys
from collections.abc import Sequence

from core.errors import PyswarmError
from core.ports import DNS_PORT, RELAY_PORT
from ingress.control import READY, Settings
from ingress.io.capacity import Capacity, raise_file_limit
from ingress.relay.relay import Relay

GC_THRESHOLD = 20_000
"""The number of new objects after which garbage is collected. It is high, because closed connections leave no reference
cycles."""


def main() -> int:
    parser = argparse.ArgumentParser(prog="python -m ingress.relay", description="Relays published ports.")
    parser.add_argument("--control", required=True, metavar="PATH", help="Unix socket for calls from the daemon")
    parser.add_argument("--address", default="", help="address of the published ports (default: all)")
    parser.add_argument("--relay-address", default="", help="address that other relays connect to (default: all)")
    parser.add_argument("--relay-port", type=int, default=RELAY_PORT, help="port of all relays (default: %(default)s)")
    parser.add_argument("--names-port", type=int, default=DNS_PORT, help="port for DNS queries (default: %(default)s)")
    parser.add_argument(
        "--sockets", type=int, nargs="*", default=[], help="file descriptors of inherited listening sockets"
    )
    arguments = parser.parse_args()
    _close_inherited_files(arguments.sockets)
    os.chdir("/")
    for number in (signal.SIGINT, signal.SIGHUP):
        signal.signal(number, signal.SIG_IGN)  # Ctrl-C in the daemon's terminal must not end the relay
    settings = Settings(arguments.address, arguments.relay_address, arguments.relay_port, arguments.names_port)
    try:
        relay = Relay(arguments.control, settings, Capacity(raise_file_limit()), arguments.sockets)
    except (PyswarmError, OSError) as error:
        print(error)
        return 1
    print(READY, end="", flush=True)
    _discard_output()
    gc.freeze()
    gc.set_threshold(GC_THRESHOLD)
    relay.loop.run()
    return 0


def _close_inherited_files(kept: Sequence[int]) -> None:
    """Close all inherited files except `kept`.

    Otherwise, sockets of the daemon would stay open after the daemon has ended.
    """
    _, limit = resource.getrlimit(resource.RLIMIT_NOFILE)
    first = 3
    for file in sorted(kept):
        os.closerange(first, file)
        first = file + 1
    os.closerange(first, min(limit, 2**31 - 1) if limit != resource.RLIM_INFINITY else 2**31 - 1)


def _discard_output() -> None:
    """Redirect the output to /dev/null, because the process that reads it may end before the relay."""
    null = os.open(os.devnull, os.O_RDWR)
    for output in (1, 2):
        os.dup2(null, output)
    os.close(null)


if __name__ == "__main__":
    sys.exit(main())
