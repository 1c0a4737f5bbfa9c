from pyswarm.client.texts.volumes import kept_volumes, set_aside


def test_kept_volume_is_listed_once_with_its_nodes():
    hosts = [f"database-{number}" for number in range(1, 10)]
    assert list(kept_volumes([{"Name": "data", "Hostname": host} for host in reversed(hosts)])) == [
        f"Volume data stays on {', '.join(hosts)}. To delete its data: pyswarm volume rm data"
    ]


def test_data_of_a_removed_node_is_not_attributed_to_a_new_node_with_its_name():
    text = set_aside({"Name": "data", "Hostname": "m1", "NodeState": "removed"})
    assert text.startswith("Old data on the earlier node m1 is set aside if that node joins again")
