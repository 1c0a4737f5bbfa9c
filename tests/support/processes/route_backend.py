"""The server in the tasks of routed test services. `tests/support/lab/routes.py` starts it.

It answers each HTTP request with JSON about itself and the request. `/ws` echoes WebSocket messages. The parameters or
environment variables `status` and `delay` (seconds) change the response, and `drop` ends the connection
without one. The variable `version` is reported, and `grpc` starts a gRPC server, whose methods return the task's id,
and then the message or (`Client`) the client's address. `PORT` replaces port 80.
"""

import asyncio
import os
import signal

from aiohttp import web

PORT, GRPC_PORT = 80, 50051
TASK = os.environ.get("TASK", "")


async def describe(request):
    settings = {**os.environ, **request.query}
    size = len(await request.read())
    await asyncio.sleep(float(settings.get("delay", 0)))
    if "drop" in settings:
        request.transport.abort()
    found = {
        "task": TASK,
        "service": os.environ["SERVICE"],
        "version": os.environ.get("version", ""),  # noqa: SIM112
        "client": request.remote,
        "method": request.method,
        "path": request.raw_path,
        "size": size,
        "headers": {name.lower(): ", ".join(request.headers.getall(name)) for name in request.headers},
    }
    return web.json_response(found, status=int(settings.get("status", 200)))


async def echo(request):
    socket = web.WebSocketResponse()
    await socket.prepare(request)
    async for message in socket:
        await socket.send_str(f"{TASK} {message.data}")
    return socket


async def start_grpc():
    import grpc

    async def once(message, _context):
        return TASK.encode() + b" " + message

    async def stream(messages, context):
        async for message in messages:
            yield await once(message, context)

    async def client(_message, context):
        return await once(dict(context.invocation_metadata())["x-forwarded-for"].encode(), context)

    methods = {
        "Client": grpc.unary_unary_rpc_method_handler(client),
        "Once": grpc.unary_unary_rpc_method_handler(once),
        "Stream": grpc.stream_stream_rpc_method_handler(stream),
    }
    server = grpc.aio.server(handlers=[grpc.method_handlers_generic_handler("test.Echo", methods)])
    server.add_insecure_port(f"0.0.0.0:{GRPC_PORT}")
    await server.start()
    return server


async def main():
    signal.signal(signal.SIGTERM, lambda *_: os._exit(0))  # at once, so that tests notice a missing drain
    app = web.Application(client_max_size=1 << 30)
    app.add_routes([web.get("/ws", echo), web.route("*", "/{path:.*}", describe)])
    runner = web.AppRunner(app, access_log=None)
    await runner.setup()
    grpc_server = await start_grpc() if "grpc" in os.environ else None
    await web.TCPSite(runner, port=int(os.environ.get("PORT", PORT))).start()
    await (grpc_server.wait_for_termination() if grpc_server else asyncio.Event().wait())


if __name__ == "__main__":
    asyncio.run(main())
