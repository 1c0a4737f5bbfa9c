"""The order in which an agent tries the managers. The id AGT_08 refers to docs/internals/swarm-behaviour.md."""

from worker.session.managers import ManagerList


def test_AGT_08_failed_manager_moves_to_the_end():
    managers = ManagerList(["a", "b", "c", "a"])
    assert managers.next() == "a"
    managers.failed("a")
    managers.failed("b")
    assert managers.addrs == ("c", "a", "b")


def test_AGT_08_leader_moves_to_the_front():
    managers = ManagerList(["a", "b", "c"])
    managers.leads("c")
    assert managers.addrs == ("c", "a", "b")


def test_AGT_08_leader_named_by_a_follower_moves_to_the_front():
    managers = ManagerList(["a", "b"])
    assert managers.not_leader("a", "new")
    assert managers.addrs == ("new", "b", "a")


def test_AGT_08_manager_that_has_just_failed_is_ignored_if_a_follower_names_it_as_leader():
    managers = ManagerList(["a", "b", "c"])
    managers.failed("a")
    assert not managers.not_leader("b", "a")
    assert managers.next() == "c"
    managers.leads("c")
    assert managers.not_leader("c", "a")


def test_follower_that_names_no_leader_moves_to_the_end():
    managers = ManagerList(["a", "b"])
    assert not managers.not_leader("a", "")
    assert managers.next() == "b"


def test_replaced_list_begins_with_the_leader():
    managers = ManagerList(["b", "a", "c"])
    assert managers.replace(["a", "b", "d", "c"])
    assert managers.addrs == ("b", "a", "d", "c")
    assert not managers.replace(["a", "b", "d", "c"])
    assert not managers.replace([])
    assert managers.replace(["e", "c"])
    assert managers.addrs == ("e", "c")


def test_failed_managers_stay_at_the_end_of_a_replaced_list_until_they_lead():
    managers = ManagerList(["a", "b", "c", "d"])
    managers.failed("a")
    managers.failed("b")
    managers.leads("c")
    managers.replace(["a", "b", "c", "d"])
    assert managers.addrs == ("c", "d", "a", "b")
    managers.leads("a")
    managers.leads("c")
    managers.replace(["a", "b", "c", "d"])
    assert managers.addrs == ("c", "a", "d", "b")


def test_empty_list_has_no_next_manager():
    managers = ManagerList([])
    assert managers.next() == ""
    managers.replace(["a"])
    assert managers.next() == "a"
