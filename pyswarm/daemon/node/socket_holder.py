"""A process that keeps a listening socket open while the daemon restarts, and sends it to each new daemon.

It accepts no connection of this socket, and ends when the socket's file is deleted. The file imports only the standard
library, to need little memory.

Arguments: the path of the control socket, and the descriptor of the inherited listening socket.
Output: READY. Each client of the control socket receives this process's id and the descriptor.
"""

import os
import socket
import sys
from contextlib import suppress

READY = "ready\n"
_CHECK_SECONDS = 2.0


def main(control_path: str, descriptor: int) -> None:
    # Otherwise, other sockets of the daemon could stay open after the daemon has ended.
    os.closerange(3, descriptor)
    os.closerange(descriptor + 1, os.sysconf("SC_OPEN_MAX"))
    os.chdir("/")
    with socket.socket(fileno=descriptor) as listener, socket.socket(socket.AF_UNIX) as control:
        with suppress(FileNotFoundError):
            os.unlink(control_path)
        control.bind(control_path)
        control.listen()
        control.settimeout(_CHECK_SECONDS)
        with suppress(BrokenPipeError):  # the daemon has ended meanwhile, and the next one needs the socket
            os.write(1, READY.encode())
        os.closerange(1, 3)
        while os.path.exists(listener.getsockname()):
            with suppress(OSError), control.accept()[0] as daemon:
                socket.send_fds(daemon, [str(os.getpid()).encode()], [descriptor])


if __name__ == "__main__":
    main(sys.argv[1], int(sys.argv[2]))
