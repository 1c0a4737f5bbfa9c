"""Commands for the certificates of routes."""

from pyswarm.cli.parsing.commands import Group

_SHOW, _CHANGE = "pyswarm.cli.cert.show", "pyswarm.cli.cert.change"

cert = Group(
    "cert",
    {
        "inspect": (_SHOW, "inspect", "Display detailed information on one or more certificates"),
        "ls": (_SHOW, "list_certificates", "List certificates"),
        "renew": (_CHANGE, "renew", "Get a new certificate and key now"),
        "rm": (_CHANGE, "remove", "Remove one or more unused certificates"),
        "root": (_CHANGE, "root", "Print the root that signs .test and .internal names"),
    },
    help="Manage the certificates of routes.",
)
