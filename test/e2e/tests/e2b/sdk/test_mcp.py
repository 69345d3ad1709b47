"""Uses the MCP tools through the official Python client, over stdio and HTTP."""

import base64
import json
import os
import subprocess
from contextlib import asynccontextmanager

import httpx2
import jsonschema
import pytest
from mcp import Client, StdioServerParameters
from mcp.client.streamable_http import streamable_http_client

pytestmark = pytest.mark.anyio
URL = os.environ["PRISM_URL"] + "/mcp"
TOKEN = os.environ["PRISM_TOKEN"]


def prismctl(line):
    return subprocess.check_output(["prismctl", *line.split()], text=True).strip()


@asynccontextmanager
async def connect(transport, token=TOKEN, mode="auto", flags=()):
    async with httpx2.AsyncClient(headers={"Authorization": f"Bearer {token}"}, timeout=60) as http:
        if transport == "http":
            server = streamable_http_client(URL, http_client=http)
        else:
            env = {**os.environ, "PRISM_TOKEN": token}
            server = StdioServerParameters(command="prismctl", args=["mcp", *flags], env=env)
        async with Client(server, mode=mode) as client:
            yield client


async def call(client, tool, *, fails=False, **arguments):
    result = await client.call_tool(tool, arguments)
    assert result.is_error == fails, result.content
    return result.structured_content


async def submit_example(client, name):
    """Submits the example in a tool's description."""
    [tool] = [tool for tool in (await client.list_tools()).tools if tool.name == name]
    return await call(client, name, spec=json.loads(tool.description.split("Example spec: ")[1]))


@pytest.fixture(scope="module")
def anyio_backend():
    return "asyncio"


@pytest.fixture(scope="module", params=["stdio", "http"])
def transport(request):
    return request.param


@pytest.fixture(scope="module")
async def client(transport):
    async with connect(transport) as connected:
        yield connected


@pytest.fixture(scope="module")
async def box(client):
    sandbox = await call(client, "create_sandbox")
    yield sandbox["id"]
    await call(client, "delete_work", kind="sandbox", id=sandbox["id"])


@pytest.mark.parametrize("mode", ["legacy", "2026-07-28"])
async def test_code_processes_a_file(transport, mode, box):
    async with connect(transport, mode=mode) as client:
        await call(client, "write_file", sandbox=box, path="a b/in&", content="20 22")
        code = "print(sum(map(int, open('in&').read().split())), file=open('out', 'w'))"
        await call(client, "run_code", sandbox=box, code=code, cwd="a b")
        assert (await call(client, "read_file", sandbox=box, path="a b/out"))["text"] == "42\n"
        listing = await call(client, "list_files", sandbox=box, path="a b")
        assert [entry["name"] for entry in listing["entries"]] == ["in&", "out"]


@pytest.mark.parametrize(
    ("language", "code"), [("python", "-1; print(7)"), ("javascript", "-1; console.log(7)"), ("bash", "-x; echo 7")]
)
async def test_code_is_never_read_as_an_option(client, box, language, code):
    result = await call(client, "run_code", sandbox=box, language=language, code=code)
    assert result["stdout"]["text"] == "7\n"


async def test_a_long_command_returns_an_id(client, box):
    started = await call(client, "run_command", sandbox=box, command="sleep 600", wait_seconds=0)
    assert started["running"]
    command = {"sandbox": box, "command_id": started["command_id"]}
    await call(client, "kill_command", **command)
    assert (await call(client, "get_command", fails=True, **command))["exit"]["signal"] == 9


async def test_long_output_shows_its_end(client, box):
    result = await call(client, "run_code", sandbox=box, code="print('€' * 30_000, 'done')")
    assert result["stdout"]["tail"]["text"].lstrip("€") == " done\n"
    assert "tail" not in result["stderr"]


async def test_long_output_is_read_in_parts(client, box):
    result = await call(client, "run_code", sandbox=box, code="print('€' * 30_000)")
    command = {"sandbox": box, "command_id": result["command_id"]}
    parts = [result["stdout"]]
    while parts[-1]["more"]:
        result = await call(client, "get_command", stdout_offset=parts[-1]["next_offset"], **command)
        parts.append(result["stdout"])
    assert len(parts) == 3
    assert "".join(part["text"] for part in parts) == "€" * 30_000 + "\n"


async def test_a_repeated_call_runs_once(client, box):
    command = "echo once >> count; cat count"
    for _ in range(2):
        result = await call(client, "run_command", sandbox=box, command=command, idempotency_key=box)
        assert result["stdout"]["text"] == "once\n"


async def test_an_image_is_transferred_unchanged(client, box):
    file = {"sandbox": box, "path": "chart.png"}
    content = base64.b64encode(b"\x89PNG" + bytes(range(256))).decode()
    await call(client, "write_file", content=content, encoding="base64", **file)
    assert (await call(client, "read_file", **file))["base64"] == content
    [image] = (await client.call_tool("view_image", file)).content
    assert (image.mime_type, image.data) == ("image/png", content)


async def test_a_job_has_results_and_logs(client):
    job = {"kind": "job", "id": (await submit_example(client, "submit_job"))["id"]}
    page = await call(client, "get_results", limit=2, **job)
    [last] = (await call(client, "get_results", cursor=page["next"], **job))["items"]
    assert (last["index"], last["status"]) == (2, "COMPLETED")
    assert (await call(client, "get_logs", task=2, **job))["text"] == "2\n"


async def test_an_unfinished_job_is_cancelled(client):
    spec = {"job": "slow", "command": "sleep 600"}
    job = await call(client, "submit_job", spec=spec, wait_seconds=0)
    await call(client, "cancel_work", kind="job", id=job["id"])
    assert (await call(client, "get_status", kind="job", id=job["id"]))["status"] == "CANCELLED"
    assert "cancelled" in str(await call(client, "explain_work", id=job["id"])).lower()


async def test_a_sweep_ranks_its_trials(client):
    sweep = await submit_example(client, "submit_sweep")
    best, _ = (await call(client, "get_results", kind="sweep", id=sweep["id"]))["items"]
    assert best["result"] == [{"name": "loss", "text": "1"}]


async def test_a_workload_is_rolled_out(client):
    workload = await submit_example(client, "apply_workload")
    [running] = (await call(client, "list_work", kind="workload", state="running"))["items"]
    assert running["id"] == workload["id"]


@pytest.mark.parametrize("kind", ["sandbox", "job", "sweep", "workload"])
async def test_a_spec_schema_is_self_contained(client, kind):
    schema = await call(client, "get_spec_schema", kind=kind)
    errors = jsonschema.Draft202012Validator(schema).iter_errors({"resources": []})
    assert ["resources"] in [list(error.path) for error in errors]


async def test_a_viewer_cannot_run_commands(transport, box):
    async with connect(transport, prismctl(f"token create view-{transport} --role viewer")) as viewer:
        error = await call(viewer, "run_command", fails=True, sandbox=box, command="true")
        assert error["reason"] == "forbidden"


async def test_a_tenant_works_only_in_its_namespace(transport, box):
    prismctl(f"namespace create {transport}")
    token = prismctl(f"token create {transport} --role submitter --namespace {transport}")
    async with connect(transport, token) as tenant:
        error = await call(tenant, "read_file", fails=True, sandbox=box, path="/etc/passwd")
        assert error["reason"] == "not_found"
        assert (await submit_example(tenant, "submit_job"))["namespace"] == transport
        assert (await call(tenant, "get_status", kind="job", id="hello"))["namespace"] == transport


async def test_stdio_uses_the_selected_namespace():
    prismctl("namespace create lab")
    async with connect("stdio", flags=["--namespace", "lab"]) as client:
        assert (await submit_example(client, "submit_job"))["namespace"] == "lab"


@pytest.mark.parametrize(
    ("headers", "padding", "status"),
    [
        ({}, 0, 200),
        ({"Authorization": "Bearer wrong"}, 0, 401),
        ({"Host": "other.example"}, 0, 403),
        ({"Origin": "http://other.example"}, 0, 403),
        ({}, 4 << 20, 413),
    ],
)
def test_http_requests_are_checked(headers, padding, status):
    valid = {
        "Authorization": f"Bearer {TOKEN}",
        "Accept": "application/json, text/event-stream",
        "Content-Type": "application/json",
    }
    body = json.dumps({"jsonrpc": "2.0", "id": 1, "method": "ping"}) + " " * padding
    assert httpx2.post(URL, headers=valid | headers, content=body).status_code == status
