"""Answers Docker's calls about containers, images and volumes on a node with the native executor.

Its private socket takes the place of the Docker Engine's. So the proxy, and the calls of managers of any version, need
no second implementation. Only a daemon with this executor imports the package.
"""
