"""A gRPC server whose methods respond with VERSION. Those that BROKEN names raise an exception."""

import os
import signal
from concurrent.futures import ThreadPoolExecutor

import grpc


def handler(method):
    def respond(_request, _context):
        if method in os.environ.get("BROKEN", "").split(","):
            raise LookupError("the table coupons does not exist")
        return os.environ["VERSION"].encode()

    return grpc.unary_unary_rpc_method_handler(respond)


shop = grpc.method_handlers_generic_handler("shop.Shop", {method: handler(method) for method in ("Browse", "Order")})
server = grpc.server(ThreadPoolExecutor(8), [shop])
server.add_insecure_port("0.0.0.0:50051")
signal.signal(signal.SIGTERM, lambda *_: server.stop(grace=5))
server.start()
server.wait_for_termination()
