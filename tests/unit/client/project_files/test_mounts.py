"""What the paths of a project become when a deployment copies them, and which changes are refused."""

import os
import shutil

import pytest

from core.docker.project_files import MAX_BYTES
from pyswarm.client.compose.document import StackError
from pyswarm.client.project_files.archive import Tree
from pyswarm.client.project_files.deployed import mounts_of
from pyswarm.client.project_files.layout import volume_name
from tests.unit.client.project_files.project import Project

pytestmark = pytest.mark.usefixtures("without_root_and_syncs")


@pytest.fixture
def project(tmp_path):
    found = Project(tmp_path)
    found.write("html/index.html", "app.conf", "data/rows", "data/sub/more")
    return found


def test_read_only_paths_are_copied_and_written_ones_become_volumes(project):
    project.write("Caddyfile")
    found = project.deploy(web="./html:/www:ro, ./Caddyfile:/conf, ./data:/data, ./new/logs:/logs, /srv:/srv")
    assert list(found.values()) == ["copy", "shop.Caddyfile/Caddyfile", "shop.data", "shop.new.logs", "/srv"]
    assert project.sent() == {
        "./html": ["index.html"],
        "./Caddyfile": ["Caddyfile"],
        "./data": ["rows", "sub", "sub/more"],
    }
    assert [note.partition(" mounts ")[2] for note in project.result.notes] == [
        "./html at /www: a copy that is deployed with the stack (1 file, 4B)",
        "./Caddyfile at /conf: volume shop.Caddyfile, filled from ./Caddyfile (1 file, 4B)",
        "./data at /data: volume shop.data, filled from ./data (2 files, 8B)",
        "./new/logs at /logs: volume shop.new.logs, which starts empty",
    ]
    assert all(mount["VolumeOptions"]["NoCopy"] for mount in mounts_of(project.specs[0])[1:4])
    assert not project.result.warnings


def check_out_without_umask(project: Project) -> None:
    for path in project.folder.rglob("*"):
        path.chmod(0o777 if path.is_dir() else 0o666)


def test_checkout_without_a_umask_gives_the_same_read_only_copies(project):
    mounts = "./html:/www:ro, ./app.conf:/conf:ro"
    project.deploy(web=mounts)
    before = project.specs
    check_out_without_umask(project)
    project.deploy(web=mounts)
    assert (project.specs, project.result.warnings) == (before, [])


def test_world_writable_copy_of_an_earlier_version_stays_until_its_content_changes(project, monkeypatch):
    check_out_without_umask(project)
    with monkeypatch.context() as earlier:
        earlier.setattr(Tree, "protected", lambda tree: tree)
        project.deploy(web="./html:/www:ro")
    before = project.specs
    project.deploy(web="./html:/www:ro")
    assert project.specs == before
    assert "chmod -R go-w ./html" in project.result.warnings[0]
    project.write("html/index.html", text="new")
    project.deploy(web="./html:/www:ro")
    assert not project.result.archives[0].tree.has_world_writable_file()


@pytest.mark.parametrize("path", ["./app.conf", "./data"])
def test_writable_mount_keeps_its_modes_with_a_warning(project, path):
    check_out_without_umask(project)
    project.deploy(web=f"{path}:/target")
    assert project.result.archives[0].tree.has_world_writable_file()
    assert f"chmod -R go-w {path}" in project.result.warnings[0]


def test_changed_content_changes_only_the_services_that_mount_it(project):
    services = {"web": "./html:/www:ro", "api": "./app.conf:/conf:ro"}
    project.deploy(**services)
    before = project.specs
    project.write("html/index.html", text="new")
    project.deploy(**services)
    assert [old == new for old, new in zip(before, project.specs, strict=True)] == [False, True]


def test_clone_elsewhere_without_the_data_changes_nothing(project, tmp_path):
    project.write("../home/notes/a", "../shared/b")
    volumes = "./html:/www:ro, ./data:/data, ~/notes:/notes, ../shared:/shared:ro"
    project.deploy(web=volumes)
    before, project.folder = project.specs, shutil.copytree(project.folder, tmp_path / "deeper/clone")
    shutil.copytree(tmp_path / "shared", tmp_path / "deeper/shared")
    shutil.rmtree(project.folder / "data")
    project.deploy(web=volumes)
    assert (project.specs, project.result.warnings) == (before, [])
    assert [mount["ProjectPath"] for mount in mounts_of(before[0])] == ["./html", "./data", "~/notes", "../shared"]


def test_subfolders_share_the_volume_also_read_only(project):
    found = project.deploy(db="./data:/a", reader="./data:/b:ro, ./data/sub:/c:ro, ./data/new:/d, ./data/rows:/e:ro")
    assert list(found.values()) == ["shop.data", "shop.data", "shop.data/sub", "shop.data/new", "copy"]


def test_written_folder_inside_a_copied_one_is_mounted_there_and_not_copied(project):
    found = project.deploy(web=".:/app:ro, /app/html", db="./data:/data")
    assert found == {"web:/app": "copy", "web:/app/html": "", "web:/app/data": "shop.data", "db:/data": "shop.data"}
    assert mounts_of(project.specs[0])[2]["ReadOnly"]
    assert project.sent()["."] == ["app.conf", "compose.yml", "data", "html"]


def test_hidden_folder_fills_the_volume_only_if_another_mount_shows_it(project):
    project.deploy(web="./data:/app, /app/sub")
    assert project.sent() == {"./data": ["rows"]}
    project.specs, project.volumes = [], {}
    project.deploy(web="./data:/app, /app/sub", other="./data/sub:/sub")
    assert project.sent() == {"./data": ["rows", "sub", "sub/more"]}


def test_existing_volume_keeps_its_data_if_a_parent_or_only_a_subfolder_is_mounted(project):
    project.deploy(db="./data/sub:/db")
    assert project.deploy(db="./data:/all") == {"db:/all": "shop.data", "db:/all/sub": "shop.data.sub"}
    assert project.sent() == {"./data": ["rows"]}
    assert project.deploy(db="./data/other:/other") == {"db:/other": "shop.data/other"}


def test_filled_volume_is_not_sent_again(project):
    project.deploy(db="./data:/data")
    before = project.specs
    os.utime(project.folder / "data/rows", (5, 5))
    project.specs = []  # the stack was removed
    project.deploy(db="./data:/data")
    assert (project.specs, project.sent()) == (before, {})


def test_volume_that_no_task_has_used_gets_the_present_content(project):
    project.deploy(db="./data:/data")
    project.volumes["shop.data"]["HasData"] = False
    project.write("data/new")
    project.deploy(db="./data:/data")
    assert "new" in project.sent()["./data"]
    assert not project.result.warnings


def test_archive_that_the_cluster_has_deleted_is_not_named_again(project):
    project.deploy(db="./data:/data")
    project.specs, project.node.manifests = [], {}
    project.deploy(db="./data:/data")
    assert list(project.node.manifests) == [mounts_of(project.specs[0])[0]["Files"]]


def test_replicas_share_the_volume_unless_they_need_several_nodes(project):
    project.deploy(deploy="{replicas: 3}", web="./html:/www")
    assert project.volumes["shop.html"]["Labels"]["pyswarm.volume.sharing"] == "all"
    for settings in ("mode: global", "replicas: 3, placement: {max_replicas_per_node: 1}"):
        project.deploy(deploy=f"{{{settings}}}", web="./html:/www")
        assert "pyswarm.volume.sharing" not in project.volumes["shop.html"]["Labels"]
        assert project.result.notes[0].endswith("tasks on different nodes have separate ones")


def test_volumes_that_services_mount_together_form_a_group(project):
    project.deploy(one="./a:/a, ./d:/d", two="./b:/b, ./c:/c", both="./c:/c, ./d:/d", alone="./e:/e")
    groups = [volume["Labels"].get("pyswarm.volume.group") for volume in project.volumes.values()]
    assert groups == ["shop.a"] * 4 + [None]


def test_missing_read_only_folder_is_empty_with_a_warning_unless_it_had_files(project):
    project.deploy(web="./html:/www:ro, ./extras:/extras:ro")
    assert project.sent()["./extras"] == []
    assert "shop_web gets an empty folder at /extras" in project.result.warnings[0]
    before = project.specs
    project.deploy(web="./html:/www:ro, ./extras:/extras:ro")
    assert project.specs == before
    shutil.rmtree(project.folder / "html")
    with pytest.raises(StackError, match="html is missing"):
        project.deploy(web="./html:/www:ro")


@pytest.mark.parametrize("text", ["", "text", "SQLite format 3\0rows"])
def test_written_file_keeps_its_volume_if_the_client_lacks_it_later(project, text):
    project.write("state", text=text)
    services = {"web": "./state:/state", "reader": "./state:/state:ro", "all": ".:/app:ro"}
    assert list(project.deploy(**services).values()) == ["shop.state/state"] * 2 + ["copy", "shop.state/state"]
    assert project.sent()["./state"] == ["state"]
    assert project.result.warnings == []
    before = project.specs
    (project.folder / "state").unlink()
    project.deploy(**services)
    assert (project.specs, project.result.warnings) == (before, [])


def test_plan_has_one_line_for_equal_mounts(project):
    project.deploy(web="./html:/www:ro", api="./html:/www:ro")
    assert [note.partition(":")[0] for note in project.result.notes] == [
        "services shop_web, shop_api mount ./html at /www"
    ]


def test_adding_ro_needs_a_decision_once_and_removing_it_returns_to_the_volume(project):
    project.deploy(web="./html:/www")
    with pytest.raises(
        StackError, match=r"volume shop\.html may have data that tasks.*`:ro`\. To .*--leave-data \./html"
    ):
        project.deploy(web="./html:/www:ro")
    assert project.deploy("html/", web="./html:/www:ro") == project.deploy(web="./html:/www:ro") == {"web:/www": "copy"}
    assert project.deploy(web="./html:/www") == {"web:/www": "shop.html"}


def test_refusal_of_ro_returns_after_a_removal_of_the_stack_until_the_volume_is_removed(project):
    project.deploy(web="./html:/www")
    project.deploy("./html", web="./html:/www:ro")
    project.specs = []
    with pytest.raises(StackError, match=r"`stack rm`, until you run `pyswarm volume rm shop\.html`, which DELETES"):
        project.deploy(web="./html:/www:ro")
    project.volumes = {}
    assert project.deploy(web="./html:/www:ro") == {"web:/www": "copy"}


def test_advice_to_remove_a_volume_names_all_paths_whose_data_it_deletes(project):
    advice = "`pyswarm volume rm shop.project-cdb4ee`, which DELETES all that tasks have written to `.`, `./data`"
    project.deploy(web=".:/app, ./data:/app/data")
    with pytest.raises(StackError) as refusal:
        project.deploy(web=".:/app:ro")  # only the running service mounts ./data
    assert advice in str(refusal.value)
    project.deploy(web=".:/app")
    with pytest.raises(StackError) as refusal:
        project.deploy(web=".:/app:ro, ./data:/app/data")  # only the file does
    assert advice in str(refusal.value)


def test_edit_outside_the_mounted_subfolder_is_not_deployed(project):
    project.deploy(web=".:/app, ./data:/app/data")
    project.write("app.conf", text="new")
    assert project.deploy(web="./data:/app/data") == {"web:/app/data": "shop.project-cdb4ee/data"}
    assert (project.sent(), project.result.warnings) == ({}, [])


def test_adding_ro_keeps_the_volume_if_the_client_has_no_files(project):
    project.write("logs/.gitkeep")
    assert project.deploy(web="./logs:/logs") == project.deploy(web="./logs:/logs:ro") == {"web:/logs": "shop.logs"}


def test_adding_ro_to_the_project_keeps_the_data_of_a_subfolder(project):
    before = project.deploy(web=".:/app", db="./data:/data")
    after = project.deploy(".", web=".:/app:ro", db="./data:/data")
    assert after == {"web:/app": "copy", "web:/app/data": before["db:/data"], "db:/data": before["db:/data"]}
    assert not project.result.warnings


def test_renamed_folder_is_refused(project):
    project.deploy(db="./data:/data")
    with pytest.raises(StackError, match=r"volume shop\.data, which belongs to \./data"):
        project.deploy(db="./db:/data")


@pytest.mark.parametrize(("name", "is_read_only"), [("app.conf", True), ("Caddyfile", False)])
def test_missing_file_does_not_become_an_empty_volume(project, name, is_read_only):
    project.write(name)
    project.deploy(web=f"./{name}:/conf:ro")
    mounts_of(project.specs[0])[0]["ReadOnly"] = is_read_only  # up to 0.7.0, a writable file was a copy
    (project.folder / name).unlink()
    with pytest.raises(StackError, match=f"{name} does not exist: create it") as refusal:
        project.deploy(web=f"./{name}:/conf")
    assert "--leave-data" not in str(refusal.value)


@pytest.mark.parametrize("later", ["./app.conf:/conf", "./app.conf:/conf:ro"])
@pytest.mark.parametrize("copies", [True, False])
@pytest.mark.parametrize(
    ("in_task", "in_project", "is_refused"),
    [
        ("first", "first", False),
        ("first", "edited", False),
        ("saved", "saved", False),
        ("saved", "first", True),
        ("saved", "edited", True),
    ],
)
def test_what_a_task_has_saved_in_its_own_copy_is_not_lost(project, later, copies, in_task, in_project, is_refused):
    project.write("app.conf", text="first")
    project.deploy(web="./app.conf:/conf:ro")
    del mounts_of(project.specs[0])[0]["ReadOnly"]  # up to 0.7.0, a writable file was a copy
    project.copies = {"t1": "first", "t2": in_task}
    project.write("app.conf", text=in_project)
    if is_refused:
        with pytest.raises(StackError, match=r"`pyswarm cp t2:/conf \./app\.conf` first"):
            project.deploy(copies=copies, web=later)
    left = ["./app.conf"] if is_refused else []
    deployed = project.deploy(*left, copies=copies, web=later)["web:/conf"]
    assert deployed.endswith("copy" if copies and later.endswith(":ro") else "/app.conf")


@pytest.mark.parametrize("later", [{"db": "./data:/data"}, {"renamed": "./data:/other"}])
@pytest.mark.parametrize("is_removed", [False, True])
def test_data_on_a_node_is_not_replaced_by_a_volume(project, later, is_removed):
    project.deploy(copies=False, db="./data:/data")
    if is_removed:
        project.specs, project.paths = [], [{"Path": f"{project.folder}/data", "Targets": {"shop_db": "/data"}}]
    with pytest.raises(StackError, match=f"deployed on a node, and has the data of ./data in {project.folder}/data"):
        project.deploy(**later)
    assert list(project.deploy("./data", **later).values()) == list(project.deploy(**later).values()) == ["shop.data"]


def test_read_only_path_on_a_node_becomes_a_copy_unless_the_client_lacks_the_files(project):
    project.write("media/.gitkeep")
    project.deploy(copies=False, web="./html:/www:ro, ./media:/media:ro")
    with pytest.raises(StackError, match=r"data of \./media"):
        project.deploy(web="./html:/www:ro, ./media:/media:ro")
    assert project.deploy(web="./html:/www:ro") == {"web:/www": "copy"}


@pytest.mark.parametrize("is_removed", [False, True])
def test_volume_is_not_replaced_by_a_path_on_a_node(project, is_removed):
    project.deploy(db="./data:/data")
    project.specs = [] if is_removed else project.specs
    with pytest.raises(StackError, match=r"in volume shop\.data. To keep it, add `--project-paths copy`"):
        project.deploy(copies=False, db="./data:/data")
    project.deploy("./data", copies=False, db="./data:/data")
    assert project.deploy(copies=False, db="./data:/data") == {"db:/data": f"{project.folder}/data"}


@pytest.mark.parametrize(
    ("volume", "error"),
    [
        ("./typo.conf:/a:ro", "typo.conf does not exist: create it"),
        ("{type: bind, source: ./typo, target: /a, read_only: true}", "typo does not exist"),
        ("./dangling:/a", "cannot read .*dangling"),
        ("'./data-{{.Task.Slot}}:/a'", "cannot have a template"),
        ("./pipe:/a", "is a socket, pipe or device"),
        ("./app.conf/a:/a", "Not a directory"),
        ("./html:/a:rshared", "propagation rshared"),
        ("./large:/a:ro", "more than 1GiB, the limit for one mount. Mount only the subfolders"),
        ("./large:/a", "move the folder away to start with an empty volume"),
    ],
)
def test_path_that_cannot_be_copied_is_refused_with_its_line(project, volume, error):
    os.mkfifo(project.folder / "pipe")
    (project.folder / "dangling").symlink_to("unplugged")
    project.write("large/file")
    os.truncate(project.folder / "large/file", MAX_BYTES + 1)
    with pytest.raises(StackError, match=f"compose.yml:2.*{error}"):
        project.deploy(web=volume)


def test_different_paths_get_different_valid_names():
    paths = ("./a/b", "./a.b", "./a b", "../a/b", "~/a/b", ".", "..", "./größe", "./" + "x" * 300)
    names = {volume_name("shop", path) for path in paths}
    assert len(names) == len(paths)
    assert all(name.isascii() and len(name) < 200 and " " not in name for name in names)
    assert {"shop.a.b", "shop.project-cdb4ee"} <= names  # another name would lose the data of deployed stacks
