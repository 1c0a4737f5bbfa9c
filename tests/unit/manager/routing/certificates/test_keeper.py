"""The controller that keeps the Certificate objects, and the choice for a host."""

from dataclasses import replace

import pytest

from core.clock import SECOND
from core.model import AcmeSettings, Certificate, PendingOrder, RouterSpec, Secret, SecretSpec, Service, ServiceSpec
from core.model.certificates import ROOT
from core.model.routes import Route
from core.settings.routes import route_labels
from manager.routing.certificates.choice import certificate_for, expires_soon
from manager.routing.certificates.pem import with_chain
from manager.routing.settings import change_router
from tests.support.data.own_certificates import OwnAuthority
from tests.support.memory.small_cluster import SmallCluster

DAY = 24 * 3600


class World(SmallCluster):
    def route(self, name: str, *routes: Route) -> None:
        spec = ServiceSpec(name, labels=route_labels(replace(route, port=80) for route in routes), replicas=0)
        self.write(lambda tx: tx.create(Service(name, spec=spec)))
        self.wait(1)

    def certificate(self, name: str) -> Certificate:
        found = self.store.named(Certificate, name)
        assert found is not None, self.names
        return found

    def change(self, name: str, **fields: object) -> None:
        self.write(lambda tx: tx.change(self.certificate(name), **fields))
        self.wait(1)

    def issue(self, name: str, **fields: object) -> None:
        files = OwnAuthority(self.now).issue(name)
        self.write(lambda tx: tx.update(with_chain(self.certificate(name), files.chain, files.key)))
        self.change(name, renew_at=self.now + 60 * DAY * SECOND, **fields)

    def set_router(self, **fields: object) -> None:
        self.write(lambda tx: change_router(tx, spec=RouterSpec(**fields)))
        self.wait(1)

    @property
    def names(self) -> dict[str, str]:
        return {item.spec.name: item.spec.issuer for item in self.store.all(Certificate)}


@pytest.fixture
def world() -> World:
    return World()


def test_each_name_gets_one_object_and_internal_names_wait_for_the_root(world: World) -> None:
    world.route("a", Route("a.example.com", redirects=("a.test",)), Route("plain.example.com", tls="off"))
    world.route("b", Route("a.example.com", "/api"))
    assert world.names == {"a.example.com": "acme", ROOT: "internal"}
    world.issue(ROOT)
    assert world.names["a.test"] == "internal"
    world.change_leader()
    world.remove_service("a")
    assert world.names == {"a.example.com": "acme", ROOT: "internal"}
    world.remove_service("b")
    assert world.names == {ROOT: "internal"}


def test_unused_acme_certificate_serves_a_returning_route_until_it_expires(world: World) -> None:
    world.route("a", Route("a.example.com"))
    world.issue("a.example.com")
    issued = world.certificate("a.example.com")
    world.remove_service("a")
    assert not world.certificate("a.example.com").is_used
    world.route("b", Route("a.example.com"))
    assert replace(world.certificate("a.example.com"), meta=issued.meta) == issued
    world.remove_service("b")
    world.change_leader()
    world.wait(89 * DAY)
    assert world.names
    world.wait(2 * DAY)
    assert not world.names


@pytest.mark.parametrize("fields", [{"failures": 3}, {"order": PendingOrder("https://ca.test/order/1")}])
def test_removing_a_route_does_not_end_the_backoff_or_an_order(world: World, fields: dict[str, object]) -> None:
    world.route("a", Route("a.example.com"))
    world.change("a.example.com", next_attempt=world.now + 600 * SECOND, **fields)
    world.remove_service("a")
    world.wait(3600)
    assert world.names
    world.wait(DAY)
    assert not world.names


def test_new_acme_settings_end_the_backoff_and_a_new_authority_renews(world: World) -> None:
    world.set_router(acme=AcmeSettings("https://one.test/dir"))
    world.route("a", Route("a.example.com"), Route("b.example.com"))
    world.issue("a.example.com", directory="https://one.test/dir")
    world.change("b.example.com", error="no consent", is_blocked=True, failures=2, next_attempt=2 * world.now)
    world.set_router(http_port=81, acme=AcmeSettings("https://one.test/dir"))
    assert certificate_for(world.store, "b.example.com", "auto").is_blocked
    world.set_router(acme=AcmeSettings("https://one.test/dir", email="me@example.com"))
    retried = world.certificate("b.example.com")
    assert (retried.error, retried.is_blocked, retried.failures, retried.next_attempt) == ("", False, 0, 0)
    assert world.certificate("a.example.com").renew_at
    world.set_router(acme=AcmeSettings("https://two.test/dir"))
    assert not world.certificate("a.example.com").renew_at
    assert certificate_for(world.store, "a.example.com", "auto").pem


def test_router_without_tls_needs_no_certificates(world: World) -> None:
    world.set_router(tls=False)
    world.route("a", Route("a.example.com"), Route("a.test"))
    assert not world.names
    world.set_router()
    assert set(world.names) == {"a.example.com", ROOT}


def test_host_never_gets_the_wildcard_certificate_of_another_route(world: World) -> None:
    world.route("a", Route("*.example.com"))
    world.route("b", Route("b.example.com"))
    world.issue("*.example.com")
    assert certificate_for(world.store, "*.example.com", "auto").pem
    choice = certificate_for(world.store, "b.example.com", "auto")
    assert (choice.pem, choice.problem) == (b"", "the certificate for b.example.com has not been issued yet")


def test_hosts_share_an_own_certificate_if_it_covers_them(world: World) -> None:
    files = OwnAuthority(world.now).issue("*.example.com")
    world.route("a", *(Route(host, tls="secret:Shop") for host in ("a.example.com", "b.example.com", "example.com")))
    assert "secret shop of a route's certificate not found" in world.certificate("secret:shop").error
    world.write(lambda tx: tx.create(Secret("1", spec=SecretSpec("shop", data=files.both))))
    world.settle()
    a, b, other = (certificate_for(world.store, f"{name}example.com", "secret:Shop") for name in ("a.", "b.", ""))
    assert (a.id, a.pem, a.problem) == (b.id, files.key + files.chain, "")
    assert (other.pem, other.is_blocked) == (b"", True)
    assert "is not valid for example.com" in other.problem
    world.remove_service("a")
    assert not world.names


def test_many_names_are_spread_over_entries_of_the_log(world: World) -> None:
    created = []
    world.store.watch(lambda commit: created.append(sum(type(each.object) is Certificate for each in commit.events)))
    world.route("a", *(Route(f"n{number}.example.com") for number in range(1000)))
    assert (sum(created), max(created)) == (1000, 100)


@pytest.mark.parametrize(("lifetime", "left"), [(365 * DAY, 14 * DAY), (6 * DAY, DAY)])
def test_warning_of_an_expiry_depends_on_the_lifetime(lifetime: int, left: int) -> None:
    certificate = Certificate(not_after=lifetime * SECOND)
    assert not expires_soon(certificate, (lifetime - left) * SECOND)
    assert expires_soon(certificate, (lifetime - left + 1) * SECOND)
