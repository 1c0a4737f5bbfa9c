from pyswarm.client.texts.volumes import kept_volumes, set_aside, without_repeats


def test_long_list_of_waiting_tasks_is_shortened():
    problems = [f"database.{slot} waits for its data: w1 is down" for slot in range(1, 10)]
    assert without_repeats(problems) == [
        "database.1, database.2, database.3, database.4, database.5 and 4 more wait for their data: w1 is down"
    ]


def test_kept_volume_is_listed_once_with_its_nodes():
    hosts = [f"database-{number}" for number in range(1, 10)]
    assert list(kept_volumes([{"Name": "data", "Hostname": host} for host in reversed(hosts)])) == [
        f"Volume data stays on {', '.join(hosts)}. To delete its data: pyswarm volume rm data"
    ]


def test_data_of_a_removed_node_is_not_attributed_to_a_new_node_with_its_name():
    text = set_aside({"Name": "data", "Hostname": "m1", "NodeState": "removed"})
    assert text.startswith("Old data on the earlier node m1 is set aside if that node joins again")
