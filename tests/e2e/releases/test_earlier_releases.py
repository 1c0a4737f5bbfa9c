"""The list of a stack's releases, and the return to one of them."""

import subprocess
from pathlib import Path

import pytest

from tests.support.lab.shop import Shop, safe_cluster, script, web, with_migration

pytestmark = [pytest.mark.lab, pytest.mark.nightly, pytest.mark.timeout(1800)]

SHOW = "mkdir -p /www; echo $(cat /built /page/text /run/secrets/word) > /www/index.html; exec httpd -f -p 80 -h /www"


def git(folder: Path, *arguments: str) -> str:
    command = ["git", "-c", "user.name=ann", "-c", "user.email=ann@shop.test", *arguments]
    return subprocess.run(command, cwd=folder, check=True, capture_output=True, text=True).stdout.strip()


def deploy_version(shop: Shop, number: int) -> None:
    """Commit and deploy an image, a file, a secret, a migration and a job that all differ from those before."""
    (shop.folder / "page").mkdir(exist_ok=True)
    (shop.folder / "page/text").write_text(f"file{number}\n")
    (shop.folder / "word").write_text(f"secret{number}\n")
    (shop.folder / "Dockerfile").write_text(f"FROM busybox\nRUN echo image{number} > /built\n")
    quick = {"update_config": {"monitor": "1s"}}
    service = web("", SHOW, build=".", volumes=["./page:/page:ro"], secrets=["word"], deploy=quick)
    del service["image"]
    job = script(f"echo {number}", deploy={"mode": "replicated-job"})
    services = {**with_migration(service, f"echo {number}"), "job": job}
    shop.write(services, secrets={"word": {"file": "./word"}})
    git(shop.folder, "add", ".")
    git(shop.folder, "commit", "-m", f"Version {number}")
    shop.run("deploy", "--resolve-image=never", "--project-paths=copy", "-m", f"Version {number}", "shop")


def test_rollback_restores_image_files_and_secret_of_the_fifth_last_release_and_runs_no_job(tmp_path: Path) -> None:
    with safe_cluster() as cluster:
        shop = Shop(cluster, tmp_path)
        git(tmp_path, "init")
        for number in range(1, 7):
            deploy_version(shop, number)
        newest = shop.run("releases", "shop").splitlines()[1]
        assert all(text in newest for text in ("root@m1", git(tmp_path, "rev-parse", "--short=7", "HEAD"), "Version 6"))

        def runs() -> set[str]:
            return {task["ID"] for name in ("shop_migrate", "shop_job") for task in cluster.tasks(name)}

        before = runs()
        cluster.pyswarm("m1", "image", "prune", "--force", "--keep=0", "--min-age=0s")
        shop.run("rollback", "shop", "1", exit_code=1)
        with shop.requests() as requests:
            assert "shop_job, shop_migrate" in shop.run("rollback", "shop", "2")
            requests.wait_for("image2 file2 secret2")
        assert not requests.failures
        assert runs() <= before
        shop.run("rollback", "--run-jobs", "shop", "3")
        assert len(runs() - before) == 2
