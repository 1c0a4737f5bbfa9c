"""Passes frames between two TAP devices, late and with losses. It ends when its standard input closes.

The arguments are the devices' names, the delay of each direction in seconds, the share of lost frames, the bytes per
second in each direction, or `inf`, and the length of the queue in seconds. A frame that would wait longer is dropped.
"""

import asyncio
import fcntl
import os
import random
import struct
import sys
from collections import deque
from contextlib import suppress

_TUNSETIFF = 0x400454CA
_IFF_TAP, _IFF_NO_PI = 0x0002, 0x1000
_LARGEST_FRAME = 1 << 16


class Direction:
    def __init__(self, source: int, target: int, delay: float, loss: float, rate: float, queue: float) -> None:
        self._source, self._target = source, target
        self._delay, self._loss = delay, loss
        self._rate, self._queue = rate, queue
        self._busy_until = 0.0
        self._frames: deque[bytes] = deque()

    def read(self) -> None:
        frame = os.read(self._source, _LARGEST_FRAME)
        loop = asyncio.get_running_loop()
        if random.random() >= self._loss and self._busy_until <= loop.time() + self._queue:
            self._frames.append(frame)
            self._busy_until = max(self._busy_until, loop.time()) + len(frame) / self._rate
            loop.call_at(self._busy_until + self._delay, self._write_oldest)

    def _write_oldest(self) -> None:
        with suppress(OSError):  # the device is down
            os.write(self._target, self._frames.popleft())


def open_tap(name: str) -> int:
    descriptor = os.open("/dev/net/tun", os.O_RDWR)
    fcntl.ioctl(descriptor, _TUNSETIFF, struct.pack("16sH22x", name.encode(), _IFF_TAP | _IFF_NO_PI))
    return descriptor


async def main(one: str, other: str, delay: str, loss: str, rate: str, queue: str) -> None:
    loop = asyncio.get_running_loop()
    taps = open_tap(one), open_tap(other)
    for source, target in (taps, taps[::-1]):
        loop.add_reader(source, Direction(source, target, float(delay), float(loss), float(rate), float(queue)).read)
    closed = asyncio.Event()
    loop.add_reader(sys.stdin, closed.set)
    print("ready", flush=True)
    await closed.wait()


if __name__ == "__main__":
    asyncio.run(main(*sys.argv[1:]))
