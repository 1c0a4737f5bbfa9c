"""A schedule that sends a job twice a second. Its argument names the scheduler's task."""

import os

from celery import Celery

app = Celery(broker="redis://queue")
app.conf.beat_schedule = {"tick": {"task": "tick", "schedule": 0.5, "args": [os.environ["TASK"]]}}
