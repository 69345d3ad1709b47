"""Runs with two servers and a worker. The SDK's variables point at the follower, s2."""

import json
import os
import subprocess

import httpx
import pytest
from e2b import NotFoundException, SandboxState, Template
from e2b_code_interpreter import Sandbox

FOLLOWER = os.environ["E2B_API_URL"]
LEADER = os.environ["LEADER_URL"] + "/e2b"


def prismctl(*arguments):
    return subprocess.check_output(["prismctl", *arguments], text=True)


def schedule_on(chosen):
    for node in ("s1", "s2", "w1"):
        prismctl("node", "uncordon" if node == chosen else "cordon", node)


def node_of(sandbox):
    return json.loads(prismctl("sandbox", "get", sandbox.sandbox_id, "-o", "json"))["node"]


def listed(gateway):
    return [item.sandbox_id for item in Sandbox.list(api_url=gateway).next_items()]


@pytest.fixture
def sandbox():
    schedule_on("w1")
    with Sandbox.create() as created:
        assert node_of(created) == "w1"
        yield created


def test_a_command_returns_both_streams(sandbox):
    result = sandbox.commands.run("echo out; echo err >&2")
    assert (result.stdout, result.stderr) == ("out\n", "err\n")


def test_a_file_arrives_intact(sandbox):
    content = os.urandom(4 << 20)
    sandbox.files.write("a", content)
    assert sandbox.files.read("a", format="bytes") == content


def test_cells_share_variables(sandbox):
    sandbox.run_code("x = 6")
    assert sandbox.run_code("x * 7").text == "42"


def test_a_port_is_reached_by_host_name(sandbox):
    sandbox.files.write("page", "served")
    server = sandbox.commands.run("python3 -u -m http.server -b 127.0.0.1 3000", background=True, timeout=0)
    assert "Serving" in next(iter(server))[0]
    response = httpx.get(os.environ["PRISM_API"] + "/page", headers={"Host": sandbox.get_host(3000)}, timeout=60)
    assert response.text == "served"


def test_a_pause_keeps_processes(sandbox):
    command = sandbox.commands.run("sleep 600", background=True, timeout=0)
    sandbox.pause()
    assert sandbox.get_info().state == SandboxState.PAUSED
    assert not sandbox.is_running()
    sandbox.connect()
    assert sandbox.commands.run(f"kill -0 {command.pid}").exit_code == 0


def test_a_fork_has_its_own_copy_of_the_files(sandbox):
    sandbox.files.write("a", "source")
    [copy] = sandbox.fork(count=1)
    with copy:
        copy.commands.run("printf ' copy' >> a")
        assert [box.files.read("a") for box in (sandbox, copy)] == ["source", "source copy"]


@pytest.mark.parametrize(("builder", "runner"), [("w1", "s2"), ("s1", "w1")])
def test_a_template_starts_on_another_node(tmp_path, builder, runner):
    (tmp_path / "a").write_text(builder)
    template = Template(file_context_path=tmp_path).from_base_image().copy("a", "/home/user/a").run_cmd("cat a a > b")
    schedule_on(builder)
    Template.build(template, f"from-{builder}")
    schedule_on(runner)
    with Sandbox.create(f"from-{builder}") as started:
        assert (node_of(started), started.files.read("b")) == (runner, builder * 2)


@pytest.mark.parametrize("killer", [FOLLOWER, LEADER], ids=["follower", "leader"])
def test_both_gateways_agree_after_a_kill(sandbox, killer):
    for gateway in (FOLLOWER, LEADER):
        assert listed(gateway) == [sandbox.sandbox_id]
        assert Sandbox.get_info(sandbox.sandbox_id, api_url=gateway).state == SandboxState.RUNNING
    assert Sandbox.kill(sandbox.sandbox_id, api_url=killer)
    for gateway in (FOLLOWER, LEADER):
        assert listed(gateway) == []
        with pytest.raises(NotFoundException):
            Sandbox.get_info(sandbox.sandbox_id, api_url=gateway)
