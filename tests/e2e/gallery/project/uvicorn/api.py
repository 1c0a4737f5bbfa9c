import asyncio
import os
from pathlib import Path

VERSION = Path("version").read_text()


async def index(_query):
    return VERSION


async def orders(_query):
    if "CACHE_HOST" in os.environ:
        reader, writer = await asyncio.open_connection(os.environ["CACHE_HOST"], 6379)
        writer.write(b"INCR orders\r\n")
        await reader.readline()
        writer.close()
    return VERSION


async def report(query):
    await asyncio.sleep(int(query.removeprefix(b"seconds=")))
    return VERSION


pages = {"/": index, "/orders": orders, "/report": report}


async def application(scope, _receive, send):
    status, body = 404, ""
    if scope["path"] in pages:
        status, body = 200, await pages[scope["path"]](scope["query_string"])
    await send({"type": "http.response.start", "status": status})
    await send({"type": "http.response.body", "body": body.encode()})
