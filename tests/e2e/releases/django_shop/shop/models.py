from django.db import models


class Event(models.Model):
    text = models.TextField(db_index=True)
