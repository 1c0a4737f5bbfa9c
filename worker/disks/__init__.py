"""Watches the disks with pyswarm's state, the images and the volumes, and reports those that are full or filling up.

`trend.py` decides, and `watch.py` measures. `writes.py` finds a disk that hangs. The images' own clean-up is in
`worker/images/cleaning.py`.
"""
