"""What a deployer learns from one `stack plan`."""

import re
import shlex
from pathlib import Path

STACK = """services:
  web:
    image: busybox
    cap_add: [SYS_NICE]
    x-routes: ["www.shop.test:80"]
    secrets: [mail]
    cpu_quota: 150000
  db:
    image: busybox
    cap_add: [CHOWN, SYS_NICE]
    volumes: ["/srv/my data:/data"]
    mem_limit: 2g
    memswap_limit: 2g
secrets: {mail: {external: true}}
"""
MISTAKES = """services:
  web: {ports: ["80:80"]}
  db: {memswap_limit: 9g}
networks:
  default: {ipam: {config: [{subnet: 10.9.0.0/24}]}}
"""


async def test_one_plan_names_all_refusals_and_its_command_lifts_them(gateway, pyswarm, laptop, node, tmp_path: Path):
    await pyswarm("team", "update", "shop", "--max-memory=1G", "--max-cpus=1", "--default-cpus=0.25")
    await pyswarm("secret", "create", "mail", "-", stdin="x")
    ana = await laptop(await gateway.add_user("ana", "deployer:shop"))
    (tmp_path / "a.yml").write_text(STACK)
    (tmp_path / "b.yml").write_text(MISTAKES)
    plan = ("stack", "plan", "shop", "--resolve-image=never", "-c", f"{tmp_path}/a.yml")

    refused = await ana.run(*plan, "-c", f"{tmp_path}/b.yml")
    print(refused.stderr)
    assert refused.exit == 1
    assert set(re.findall(r"(\w\.yml:\d+: \S+): the policy", refused.stderr)) == {
        "a.yml:4: services.web.cap_add[0]",
        "a.yml:5: services.web.x-routes[0]",
        "a.yml:6: services.web.secrets[0]",
        "a.yml:10: services.db.cap_add[1]",
        "a.yml:11: services.db.volumes[0]",
        "b.yml:2: services.web.ports[0]",
        "b.yml:3: services.db.memswap_limit",
        "b.yml:5: networks.default",
    }
    assert all(text in refused.stderr for text in ("port 80: use a route", "may become root"))
    assert len((node.audit_folder / "failures.jsonl").read_text().splitlines()) == 1
    (command,) = re.findall(r"ask an admin .* `pyswarm (.*)`", refused.stderr)
    assert ("--ports" in command, command.endswith("--max-cpus 1.75 --max-memory 2112M")) == (False, True)

    await pyswarm(*shlex.split(command))
    accepted = await ana.run(*plan)
    assert accepted.exit == 2, accepted.stderr
    assert "each task of shop_web is limited to 64MiB of memory\n" in accepted.stderr
    assert "each task of shop_db is limited to 0.25 CPUs\n" in accepted.stderr
