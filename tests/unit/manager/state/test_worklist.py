from manager.state.worklist import Timers, Worklist


def test_queued_item_is_not_added_twice() -> None:
    work = Worklist(["a", "b", "a"])
    work.add("b")
    assert (len(work), work.pop(), work.pop(), bool(work)) == (2, "a", "b", False)
    work.add("a")
    assert work.pop() == "a"


def test_setting_a_timer_again_replaces_its_time() -> None:
    timers: Timers[str] = Timers()
    timers.set("a", 10)
    timers.set("b", 20)
    timers.set("a", 30)
    assert timers.next == 20
    assert timers.take_due(19) == []
    assert timers.take_due(30) == ["b", "a"]
    assert timers.next is None


def test_timer_can_be_moved_to_an_earlier_time_and_cleared() -> None:
    timers: Timers[str] = Timers()
    timers.set("a", 10)
    timers.set("a", 5)
    assert timers.take_due(5) == ["a"]
    assert timers.take_due(10) == []
    timers.set("a", 20)
    timers.clear("a")
    timers.clear("never set")
    assert timers.next is None
