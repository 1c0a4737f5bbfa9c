from pathlib import Path

import django
from celery import Celery, signals
from django.db import connection, connections

from shop import VERSION

django.setup()
app = Celery(broker="redis://redis")
app.conf.beat_schedule = {"tick": {"task": "shop.tasks.tick", "schedule": 2}}
_locks = []


def record(text):
    with connection.cursor() as cursor:
        cursor.execute("INSERT INTO shop_event (text) VALUES (%s)", [text])


@app.task
def tick():
    Path("/media/tick").write_text(VERSION)
    record(f"tick {VERSION}")


@signals.beat_init.connect
def record_other_beats(**_):
    """Hold a lock of the database until this process ends, and record whether another process has it."""
    _locks.append(connections.create_connection("default"))
    with _locks[0].cursor() as cursor:
        cursor.execute("SELECT pg_try_advisory_lock(1)")
        record("one beat" if cursor.fetchone()[0] else "two beats")
