"""Calls the methods of a deployed actor as MCP tools, through the official Python client."""

import json
import subprocess

import jsonschema
import pytest
from test_mcp import call as call_once
from test_mcp import connect, prismctl

pytestmark = pytest.mark.anyio
PROGRAM = '''
import prism

class Counter(prism.Actor):
    total: int = 0

    @prism.method
    def add(self, amount: int) -> int:
        """Add to the total.

        This paragraph is for maintainers."""
        self.total += amount
        return self.total

    @prism.method
    def erhöhe(self) -> int:
        return self.add(1)

    @prism.method
    def add_if_approved(self) -> int:
        if not prism.approval("Add?"):
            raise ValueError("denied")
        return self.add(1)

Counter.serve()
'''


@pytest.fixture(scope="module")
def anyio_backend():
    return "asyncio"


@pytest.fixture(scope="module", autouse=True)
def counter(tmp_path_factory):
    """Deploys a type whose spec has no methods, and lets one agent declare them."""
    directory = tmp_path_factory.mktemp("counter")
    (directory / "counter.py").write_text(PROGRAM, encoding="utf-8")
    deploy = "prismctl agent deploy counter --a2a --python none --memory 128Mi -- python3 counter.py"
    subprocess.run(deploy.split(), cwd=directory, check=True)
    prismctl('agent call counter/first add {"amount":0}')


async def call(client, name, **arguments):
    """Waits longer than the default, which a new agent may need to start."""
    return await call_once(client, name, **{"wait_seconds": 45, **arguments})


async def method_tools(client):
    return {tool.name: tool for tool in (await client.list_tools()).tools if tool.name.startswith("agent_")}


async def test_a_method_is_a_tool_with_its_schema():
    async with connect("stdio") as client:
        tools = await method_tools(client)
        add = tools["agent_counter_add"]
        assert add.description.startswith("Add to the total.") and "maintainers" not in add.description
        schema = jsonschema.Draft202012Validator(add.input_schema)
        valid, invalid = ({"key": "ada", "input": {"amount": amount}} for amount in (2, "two"))
        assert schema.is_valid(valid) and not schema.is_valid(invalid)
        # A new agent refuses the call when it starts, and a known one before the call is queued.
        assert (await call(client, add.name, fails=True, **invalid))["error"]["code"] == "invalid"
        assert (await call(client, add.name, fails=True, **invalid))["reason"] == "invalid"
        for _ in range(2):
            assert (await call(client, add.name, idempotency_key="once", **valid))["result"] == 2
        [shortened] = [name for name in tools if name.startswith("agent__")]
        assert (await call(client, shortened, key="ada"))["result"] == 3
        assert (await call(client, "call_agent", type="counter", key="ada", method="erhöhe"))["result"] == 4


@pytest.mark.parametrize(("answer", "state", "total"), [("approve", "COMPLETED", 1), ("deny", "FAILED", 0)])
async def test_another_connection_picks_up_a_long_call(answer, state, total):
    async with connect("http") as client:
        started = await call_once(client, "agent_counter_add_if_approved", key=answer)
        assert started["state"] == "WAITING"
        same_call = {"agent": started["agent"], "call_id": started["call_id"]}
        for _ in range(120):
            if json.loads(prismctl("agent approvals -o json"))["items"]:
                break
            assert (await call(client, "get_agent_call", wait_seconds=1, **same_call))["state"] == "WAITING"
    prismctl(f"agent approve counter/{answer}" + " --deny" * (answer == "deny"))
    async with connect("stdio") as client:
        assert (await call(client, "get_agent_call", fails=state == "FAILED", **same_call))["state"] == state
        assert (await call(client, "agent_counter_add", key=answer, input={"amount": 0}))["result"] == total


async def test_a_token_gets_only_the_tools_that_it_may_call():
    prismctl("namespace create other")
    for name, flags in [("viewer", "--role viewer"), ("other", "--role submitter --namespace other")]:
        async with connect("http", prismctl(f"token create {name} {flags}")) as client:
            assert not await method_tools(client)
            error = await call(client, "agent_counter_add", fails=True, key="ada", input={"amount": 1})
            assert error["reason"] == {"viewer": "forbidden", "other": "not_found"}[name]


async def test_caller_tokens_have_separate_agents_under_one_key():
    for transport in ("http", "stdio"):
        async with connect(transport, prismctl(f"agent token counter --for caller --as {transport}")) as client:
            names = {tool.name for tool in (await client.list_tools()).tools}
            assert {"agent_counter_add", "get_agent_call"} <= names and "create_sandbox" not in names
            assert (await call(client, "agent_counter_add", key="ada", input={"amount": 5}))["result"] == 5


def test_the_cli_lists_what_a_token_may_call():
    assert prismctl("agent types").split()[-3:-1] == ["yes", "add,add_if_approved,erhöhe"]
    assert "Add to the total." in prismctl("agent types counter")
