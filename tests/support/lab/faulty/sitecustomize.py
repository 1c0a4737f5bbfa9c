"""With this folder in PYTHONPATH, a daemon accepts the requests of `tests.support.lab.faulty.Faulty` on a socket."""

import asyncio
import gc
import json
import os
import socket
import sys
import threading

SOCKET = "/srv/host/faulty.sock"
PACKAGES = ("core", "identity", "ingress", "manager", "pyswarm", "raft", "worker")


class InjectedError(Exception):
    pass


def frames(task):
    """Yield the module and the name of each coroutine that the task is in, beginning with the outermost."""
    waiting = task.get_coro()
    while (frame := getattr(waiting, "cr_frame", None)) is not None:
        yield frame.f_globals.get("__name__", ""), frame.f_code.co_qualname
        waiting = waiting.cr_await


def background_tasks():
    """Yield the tasks of pyswarm that do more than wait for other tasks, each with the name of its function."""
    for task in asyncio.all_tasks():
        stack = list(frames(task))
        if not stack or not stack[0][0].startswith(PACKAGES) or stack[0][0] == "core.faults":
            continue
        waiter = task._fut_waiter
        if type(waiter) is asyncio.Future and not waiter.done() and stack[-1][1] != "TaskGroup.__aexit__":
            yield ":".join(stack[0]), task


async def is_being_cancelled(task):
    return task._must_cancel


async def respond(name):
    """Raise an error in one task of the function `name`. Return the names of the tasks from before that.

    Return none if the error is lost, because the task's timeout has expired at the same moment.
    """
    found = list(background_tasks())
    for task in [task for each, task in found if each == name][:1]:
        checking = asyncio.create_task(is_being_cancelled(task))  # runs just before the task gets the error
        task._fut_waiter.set_exception(InjectedError(name))
        if await checking:
            return []
    return [[each, task.get_name()] for each, task in found]


def serve():
    with socket.socket(socket.AF_UNIX) as listener:
        listener.bind(SOCKET)
        listener.listen()
        loop = None
        while True:
            with listener.accept()[0] as connection:
                gc.unfreeze()  # the daemon freezes its objects, which hides them from get_objects
                loop = loop or next(each for each in gc.get_objects() if type(each) is asyncio.Task).get_loop()
                name = connection.makefile().readline().strip()
                found = asyncio.run_coroutine_threadsafe(respond(name), loop).result()
                connection.sendall(json.dumps(found).encode())


if __name__ == "sitecustomize" and "daemon" in sys.orig_argv and not os.path.exists(SOCKET):
    threading.Thread(target=serve, daemon=True).start()
