import os
import time
from pathlib import Path

from django.conf import settings
from django.core.wsgi import get_wsgi_application
from django.http import HttpResponse
from django.urls import path
from django.views.static import serve
from redis import Redis
from rq import Queue

VERSION = Path("version").read_text()
(SCRIPT,) = Path("assets").iterdir()
queue = Queue(connection=Redis("queue"))


def index(_request):
    return HttpResponse(f'{VERSION} <script src="/{SCRIPT}"></script>')


def orders(_request):
    if "CACHE_HOST" in os.environ:
        Redis(os.environ["CACHE_HOST"]).incr("orders")
    return HttpResponse(VERSION)


def report(request):
    """Respond once the worker has done a job, so that a lost job is a failed request."""
    job = queue.enqueue("time.sleep", 1)
    time.sleep(int(request.GET["seconds"]))
    while job.get_status() != "finished":
        time.sleep(0.5)
    return HttpResponse(VERSION)


urlpatterns = [
    path("", index),
    path("assets/<path>", serve, {"document_root": "assets"}),
    path("orders", orders),
    path("report", report),
]
settings.configure(ROOT_URLCONF=__name__, ALLOWED_HOSTS=[".test"], SECRET_KEY=VERSION)
application = get_wsgi_application()
