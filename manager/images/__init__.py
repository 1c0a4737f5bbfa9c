"""The cluster's images: names, holders, orders, downloads and the clean-up.

An `Image` object has the digests and sizes of one build's blobs, its platforms, its holders and a key. The data is only
in the nodes' blob stores. A client uploads the missing blobs to any manager, which fetches the others from their
holders, checks the manifest and becomes the first holder (`pyswarm/daemon/api/image_push.py`). `keeper.py` then adds
holders, replaces lost ones, and deletes unused images.

`feed.py` sends a node an order for each image that it holds or that its unfinished tasks use, and later only changes,
so a push costs the other nodes nothing. An order has the blobs, the holders' addresses and a ticket: an HMAC of the
node's id under the image's key. Only holders get the key, so they check tickets without a manager. Holders report each
copy, and the leader stores its state in the `Image`. A node deletes blobs only when orders from a leader no longer name
them.

The progress of a copy is not stored: a manager asks the node for it (`pyswarm/daemon/api/image_progress.py`).
"""
