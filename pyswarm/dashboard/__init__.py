"""`pyswarm dashboard`: web pages that show the cluster and change it, through the daemon's socket.

`follow` reads the cluster's state, `views` turns it into finished rows and texts, and the browser draws them.
The gateway serves the same pages, with one session for each token (`hosted`).
"""
