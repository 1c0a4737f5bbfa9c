"""Watches the disks with pyswarm's state, the images and the volumes, and reports those that are full or filling up.

`trend.py` decides, and `watch.py` measures. The images' own clean-up is in `worker/images/cleaning.py`.
"""
