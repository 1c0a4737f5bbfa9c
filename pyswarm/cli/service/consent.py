"""The question for consent to the terms of the ACME authority."""

import sys
from collections.abc import Iterable

import click

from core.model.router_settings import AcmeSettings
from core.settings.acme import describe_terms, directory_of, has_consent
from core.settings.routes import AUTO, tls_of, valid_routes
from pyswarm.client.connection import Client
from pyswarm.client.router import read_router, update_router
from pyswarm.common import api


def offer_consent(client: Client, specs: Iterable[api.ServiceSpec]) -> None:
    """In a terminal, ask for consent to the authority's terms if a route in the services' `specs` needs it."""
    routes = (route for spec in specs for route in valid_routes(spec.get("Labels") or {}))
    if name := next((host for route in routes for host in route.hosts if tls_of(route, host) == AUTO), None):
        offer_consent_for(client, name)


def offer_consent_for(client: Client, name: str) -> None:
    """In a terminal, ask an admin for the consent that a certificate for the host `name` needs."""
    if not (sys.stdin.isatty() and sys.stderr.isatty() and client.is_admin):
        return
    router = read_router(client)["Spec"]
    settings = consent_of(router["ACME"])
    question = f"{name} needs a certificate. Do you accept {describe_terms(settings)}?"
    if not router["TLS"] or has_consent(settings):
        return
    client.forget_responses()  # the user may take long
    if click.confirm(question, err=True):
        update_router(client, {"ACME": {"AcceptedDirectory": directory_of(settings)}})


def consent_of(acme: api.AcmeSettings) -> AcmeSettings:
    return AcmeSettings(acme["Directory"], accepted_directory=acme["AcceptedDirectory"])
