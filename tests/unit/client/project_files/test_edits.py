"""Edited files reach their volume, and what tasks have saved there stays."""

import itertools
import os
import shutil
from contextlib import suppress
from pathlib import Path
from types import SimpleNamespace

import pytest

from core.docker.project_files import MAX_BYTES
from pyswarm.client.compose.document import StackError
from tests.support.file_operations import Died, counted
from tests.unit.client.project_files.project import Project
from worker.project_files import updates
from worker.volumes.disk import GIVEN, REPLACED

HTML = "./html:/www"
SQLITE = "SQLite format 3\0"
pytestmark = pytest.mark.usefixtures("without_root_and_syncs")
with_git = pytest.mark.programs("git")


@pytest.fixture
def project(tmp_path):
    found = Project(tmp_path)
    found.write("html/index", "html/old/page", "html/style", text="one")
    return found


def content(folder: Path) -> dict[str, str]:
    return {str(path.relative_to(folder)): path.read_text() for path in folder.rglob("*") if path.is_file()}


def on_node(project: Project, volume: str = "shop.html") -> dict[str, str]:
    return content(project.node.data(volume))


def save(project: Project, *names: str, text: str = "saved", volume: str = "shop.html") -> None:
    for name in names:
        path = project.node.data(volume) / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text)


def edit(project: Project) -> None:
    project.write("html/index", "html/new/größe 1%", text="two")
    shutil.rmtree(project.folder / "html/old")


def changes_nothing(project: Project, **services: str) -> bool:
    before = project.specs
    project.deploy(**services or {"web": HTML})
    return project.specs == before and not project.result.archives


def test_edits_are_deployed_and_rolled_back_while_saved_files_stay(project):
    project.deploy(web=HTML)
    first = project.specs
    save(project, "style", "upload")
    assert changes_nothing(project)
    edit(project)
    for _ in range(2):
        project.deploy(web=HTML)
        assert on_node(project) == {"index": "two", "new/größe 1%": "two", "style": "saved", "upload": "saved"}
        assert changes_nothing(project)
        project.roll_back(first)
        assert on_node(project) == {"index": "one", "old/page": "one", "style": "saved", "upload": "saved"}
    assert not project.result.warnings


def test_rollback_and_deletion_keep_what_tasks_have_saved(project):
    project.deploy(web=HTML)
    first = project.specs
    save(project, "old/page")
    edit(project)
    project.deploy(web=HTML)
    assert changes_nothing(project)
    save(project, "index", "new/größe 1%")
    project.roll_back(first)
    assert on_node(project) == {"index": "saved", "new/größe 1%": "saved", "old/page": "saved", "style": "one"}


@pytest.mark.parametrize(
    ("mount", "path", "volume", "target"),
    [
        (HTML, "./html/index", "shop.html", "/www/index"),
        ("./html/index:/page", "./html/index", "shop.html.index", "/page"),
    ],
)
def test_file_that_has_changed_on_both_sides_is_refused_and_neither_version_is_lost(
    project, mount, path, volume, target
):
    project.deploy(web=mount)
    project.write(path, text="two")
    project.deploy(web=mount)
    assert on_node(project, volume)["index"] == "two"
    save(project, "index", volume=volume)
    project.start(project.specs)
    project.write(path, text="three")
    with pytest.raises(
        StackError, match=f"{volume}: {path}. .*`pyswarm cp shop_web:{target} FILE`.*--leave-data {path}`"
    ):
        project.deploy(web=mount)
    assert on_node(project, volume)["index"] == "saved"
    project.deploy(path, web=mount)
    assert on_node(project, volume)["index"] == "three"
    assert list(content(project.node.volumes / volume / REPLACED).values()) == ["saved"]
    assert changes_nothing(project, web=mount)


def test_same_change_on_both_sides_is_no_conflict_and_becomes_the_given_version(project):
    project.deploy(web=HTML)
    save(project, "index")
    for text in ("saved", "two"):
        project.write("html/index", text=text)
        project.deploy(web=HTML)
        assert on_node(project)["index"] == text


def test_file_that_tasks_save_during_the_deployment_stays_and_is_named(project):
    project.deploy(web=HTML)
    edit(project)
    project.deploy(web=HTML, starts=False)
    (delivery,) = project.result.deliveries
    assert not delivery.missed(project.compare("shop.html", []))
    save(project, "index")
    project.start(project.specs)
    assert delivery.missed(project.compare("shop.html", [])) == ["./html/index"]
    assert on_node(project)["index"] == "saved"
    with pytest.raises(StackError, match="changed both here and"):
        project.deploy(web=HTML)


@pytest.mark.slow
@pytest.mark.parametrize("then", ["start", "revert", "deploy the earlier files"])
def test_update_that_is_cut_off_at_any_step_is_completed_or_undone(tmp_path, then):
    for last in itertools.count(1):
        project = Project(tmp_path / str(last))
        project.write("html/index", "html/old/page", text="one")
        project.deploy(web=HTML)
        first, earlier = project.specs, on_node(project)
        edit(project)
        project.deploy(web=HTML, starts=False)
        with counted(last) as operations, suppress(Died):
            project.start(project.specs)
        if then == "deploy the earlier files":
            shutil.rmtree(project.folder / "html")
            project.write(*(f"html/{name}" for name in earlier), text="one")
            project.deploy(web=HTML)
        else:
            project.start(project.specs if then == "start" else first)
        assert on_node(project) == (content(project.folder / "html") if then == "start" else earlier), last
        if len(operations.done) < last:
            break
    assert last > 10


@pytest.mark.parametrize(("mount", "volume"), [(HTML, "shop.html"), ("./html/index:/page", "shop.html.index")])
def test_old_tasks_that_outlive_a_failed_release_get_their_files_back(project, mount, volume):
    project.deploy(web=mount)
    old, inode = project.specs, (project.node.data(volume) / "index").stat().st_ino
    project.write("html/index", text="broken")
    project.deploy(web=mount)
    new = project.specs
    for ended, running, text in ((old, new, "broken"), (new, old + new, "broken"), (new, old, "one")):
        project.end(ended, running)
        assert on_node(project, volume)["index"] == text
    assert mount == HTML or (project.node.data(volume) / "index").stat().st_ino == inode


@pytest.mark.parametrize("is_reverted", [False, True])
def test_single_file_that_is_cut_off_while_it_is_overwritten_is_repaired(project, monkeypatch, is_reverted):
    def write_part(source, target):
        target.write(b"t")
        raise Died

    project.deploy(web="./html/index:/page")
    first = project.specs
    project.write("html/index", text="two")
    project.deploy(web="./html/index:/page", starts=False)
    with monkeypatch.context() as cut, suppress(Died):
        cut.setattr(updates, "shutil", SimpleNamespace(copyfileobj=write_part))
        project.start(project.specs)
    assert on_node(project, "shop.html.index") == {"index": "tne"}
    project.start(first if is_reverted else project.specs)
    assert on_node(project, "shop.html.index") == {"index": "one" if is_reverted else "two"}


def test_repeated_deployment_has_the_same_specs_before_a_task_has_started(project):
    project.deploy(web=HTML)
    edit(project)
    project.deploy(web=HTML, starts=False)
    before = project.specs
    os.utime(project.folder / "html/index", (5, 5))
    project.deploy(web=HTML, starts=False)
    assert project.specs == before


def test_edits_that_no_task_has_undone_are_undone_by_the_next_deployment(project):
    project.deploy(web=HTML)
    first = project.specs
    project.write("html/index", text="two")
    project.deploy(web=HTML)
    project.specs = first
    project.write("html/index", text="one")
    assert not changes_nothing(project)
    assert on_node(project)["index"] == "one"


@pytest.mark.parametrize("has_task", [True, False])
def test_volume_without_a_record_as_after_an_upgrade_or_a_move(project, has_task):
    project.deploy(web=HTML)
    (project.node.volumes / "shop.html" / GIVEN).unlink()
    save(project, "style")
    project.start(project.specs)
    assert changes_nothing(project)
    edit(project)
    if has_task:
        project.deploy(web=HTML)
        assert on_node(project) == {"index": "two", "new/größe 1%": "two", "style": "saved"}
    else:
        project.specs = []
        with pytest.raises(StackError, match=r"\./html/index, \./html/style\. "):
            project.deploy(web=HTML)


@pytest.mark.parametrize("is_tracked", [False, pytest.param(True, marks=with_git)])
@pytest.mark.parametrize("is_written", [False, True])
def test_laptops_databases_neither_replace_the_nodes_nor_block(project, is_tracked, is_written):
    files = {"app": SQLITE, "app-wal": "", "keys.db": "\0", "pg/PG_VERSION": "", "pg/base/1": "", "app.log": ""}
    for name, start in files.items():
        project.write(f"html/{name}", text=f"{start}seed")
    if is_tracked:
        project.track("html")
    project.deploy(web=HTML)
    for name, start in files.items():
        project.write(f"html/{name}", text=f"{start}laptop")
        if is_written:
            save(project, name, text=f"{start}node")
    os.truncate(project.folder / "html/pg/base/1", MAX_BYTES + 1)
    before = on_node(project)
    assert changes_nothing(project)
    (project.folder / "html/app").unlink()
    shutil.rmtree(project.folder / "html/pg")
    project.write("html/index", text="two")
    project.deploy(web=HTML)
    assert (on_node(project), project.result.warnings) == (before | {"index": "two"}, [])


@pytest.mark.parametrize("has_git", [False, pytest.param(True, marks=with_git)])
def test_volume_that_only_tasks_have_filled_gets_no_unknown_data_of_the_laptop(project, has_git):
    project.write("data/.gitkeep", "acme.json", text="")
    if has_git:
        project.track("data")
    mounts = "./data:/data, ./acme.json:/acme.json"
    project.deploy(db=mounts)
    save(project, "index", text="\0node", volume="shop.data")
    next(project.node.volumes.glob("shop.acme*/_data/acme.json")).write_text("key")
    assert changes_nothing(project, db=mounts)
    assert not project.result.warnings
    project.write("data/index", "data/part", text="\0laptop")
    assert changes_nothing(project, db=mounts)
    assert "does not track: ./data/index, ./data/part" in project.result.warnings[0]
    project.deploy("./data/part", db=mounts)
    project.write("data/part", "data/new", text="\0later")
    assert changes_nothing(project, db=mounts)
    assert on_node(project, "shop.data") == {".gitkeep": "", "index": "\0node", "part": "\0laptop"}


@with_git
def test_untracked_files_are_deployed_unless_tasks_have_changed_them_and_a_clone_deletes_none(project):
    project.write(".gitignore", text="built/\n")
    project.write("html/built/app", "html/built/state", text="one")
    project.track("html")
    project.deploy(web=HTML)
    save(project, "built/state")
    project.write("html/built/state", text="two")
    assert changes_nothing(project)
    assert "--leave-data ./html/built/state" in project.result.warnings[0]
    project.write("html/built/app", text="two")
    project.deploy(web=HTML)
    shutil.rmtree(project.folder / "html/built")
    assert changes_nothing(project)
    (project.folder / "html/style").unlink()
    project.deploy(web=HTML)
    assert on_node(project) == {"built/app": "two", "built/state": "saved", "index": "one", "old/page": "one"}


def test_edit_does_not_restart_a_service_with_only_data_and_its_start_does_not_undo_the_edit(project):
    services = {"web": ".:/app", "db": "./data:/data"}
    project.deploy(**services)
    database = project.specs[1]
    for text in ("two", "three"):
        project.write("html/index", text=text)
        project.deploy(**services)
        assert project.specs[1] == database
        assert on_node(project, "shop.project-cdb4ee")["html/index"] == text


def test_home_that_is_down_blocks_only_edited_files(project):
    project.deploy(web=HTML)
    project.node.is_down = True
    assert changes_nothing(project)
    edit(project)
    with pytest.raises(StackError, match=r"cannot be compared with volume shop\.html: w1 is down"):
        project.deploy(web=HTML)
    project.result.check(["shop_other"])


def test_modes_and_kinds_of_files_are_deployed(project):
    project.deploy(web=HTML)
    data = project.node.data("shop.html")
    (data / "index").chmod(0o666)
    (project.folder / "html/index").chmod(0o755)
    shutil.rmtree(project.folder / "html/old")
    (project.folder / "html/old").symlink_to("index")
    (project.folder / "html/style").unlink()
    project.write("html/style/dark")
    project.deploy(web=HTML)
    assert on_node(project) == {"index": "one", "old": "one", "style/dark": "text"}
    assert ((data / "index").stat().st_mode & 0o777, (data / "old").is_symlink()) == (0o777, True)
    assert changes_nothing(project)


def test_no_file_is_written_through_a_link_in_the_volume(project, tmp_path):
    project.deploy(web=HTML)
    outside = (project.node.data("shop.html") / "old").rename(tmp_path / "outside")
    (project.node.data("shop.html") / "old").symlink_to(outside)
    project.write("html/old/page", "html/old/more", text="two")
    project.deploy("./html", web=HTML)
    assert content(outside) == {"page": "one"}
    assert project.result.deliveries[0].missed(project.compare("shop.html", [])) == [
        "./html/old/more",
        "./html/old/page",
    ]
