"""Uses the E2B SDK and the MCP client at the limits in docs/reference/limits.md."""

import base64
import json

import e2b_code_interpreter
import pytest
from e2b import Sandbox, SandboxException, Template
from test_mcp import call, connect

FRAMING = 512  # The part of a limit that the client's own fields may take.


@pytest.fixture
def anyio_backend():
    return "asyncio"


@pytest.fixture
def interpreter():
    with e2b_code_interpreter.Sandbox.create(memory_mb=2048) as created:
        yield created


def test_metadata_has_16_kib():
    metadata = {"a": "x" * ((16 << 10) - FRAMING)}
    with Sandbox.create(metadata=metadata) as sandbox:
        assert sandbox.get_info().metadata == metadata


def test_a_command_has_128_kib(sandbox):
    text = "x" * ((128 << 10) - FRAMING)
    assert sandbox.commands.run(f"printf {text}").stdout == text


def test_an_upload_has_10_000_files(sandbox):
    files = [{"path": f"d/{n}", "data": "x"} for n in range(10_000)]
    assert len(sandbox.files.write_files(files, request_timeout=300)) == 10_000


def test_file_metadata_has_4_kib(sandbox):
    metadata = {"a": "x" * ((4 << 10) - FRAMING)}
    assert sandbox.files.write("m", "", metadata=metadata).metadata == metadata


def test_a_listing_has_100_000_entries(sandbox):
    sandbox.commands.run("mkdir d; cd d; seq 100000 | xargs touch", timeout=300)
    assert len(sandbox.files.list("d", request_timeout=300)) == 100_000
    sandbox.files.write("d/more", "")
    pytest.raises(SandboxException, sandbox.files.list, "d")


def test_a_watch_has_20_000_directories(sandbox):
    sandbox.commands.run("mkdir d; cd d; seq 19999 | xargs mkdir", timeout=300)
    sandbox.files.watch_dir("d", recursive=True).stop()


def test_a_sandbox_has_64_contexts(interpreter):
    for _ in range(64 - len(interpreter.list_code_contexts())):
        interpreter.create_code_context(language="bash")
    pytest.raises(SandboxException, interpreter.create_code_context, language="bash")


def test_a_cell_has_16_mib(interpreter):
    size = (16 << 20) - FRAMING
    assert interpreter.run_code(f"len('{'x' * size}')").text == str(size)


def test_a_result_has_64_mib(interpreter):
    size = (64 << 20) - FRAMING
    code = f"class Page:\n    def _repr_html_(self): return 'x' * {size}\nPage()"
    assert len(interpreter.run_code(code).results[0].html) == size


def test_a_template_has_100_tags_of_128_characters():
    name, tags = "n" * 128, [f"{n:t>128}" for n in range(100)]
    build = Template.build(Template().from_base_image(), f"{name}:{tags[0]}")
    Template.assign_tags(f"{name}:{tags[0]}", tags[1:])
    assert len(Template.get_tags(build.template_id)) == 100


def test_a_build_has_256_steps():
    template = Template().from_base_image()
    for step in range(256):
        template = template.set_envs({"STEP": str(step)})
    Template.build(template, "steps")
    with Sandbox.create("steps") as sandbox:
        assert sandbox.commands.run("echo $STEP").stdout == "255\n"


@pytest.mark.anyio
@pytest.mark.parametrize("transport", ["stdio", "http"])
class TestMcp:
    async def test_a_request_fills_its_limit(self, transport, sandbox):
        size = {"stdio": 16 << 20, "http": 4 << 20}[transport] - FRAMING
        async with connect(transport) as client:
            await call(client, "write_file", sandbox=sandbox.sandbox_id, path="/tmp/f", content="x" * size)
        assert sandbox.files.get_info("/tmp/f").size == size

    @pytest.mark.parametrize("field", ["code", "command"])
    async def test_a_program_has_128_kib(self, transport, sandbox, field):
        program = {field: "#" * ((128 << 10) - FRAMING)}
        async with connect(transport) as client:
            await call(client, f"run_{field}", sandbox=sandbox.sandbox_id, **program)

    async def test_a_read_returns_32_kib(self, transport, sandbox):
        sandbox.files.write("/tmp/f", "x" * (32 << 10))
        async with connect(transport) as client:
            result = await call(client, "read_file", sandbox=sandbox.sandbox_id, path="/tmp/f")
        assert (len(result["text"]), result["more"]) == (32 << 10, False)

    async def test_an_image_has_2_mib(self, transport, sandbox):
        sandbox.files.write("/tmp/i.png", b"\x89PNG".ljust(2 << 20))
        async with connect(transport) as client:
            result = await client.call_tool("view_image", {"sandbox": sandbox.sandbox_id, "path": "/tmp/i.png"})
        assert len(base64.b64decode(result.content[0].data)) == 2 << 20

    async def test_a_field_has_32_kib(self, transport):
        result = {"a": "x" * ((32 << 10) - len('{"a":""}'))}
        async with connect(transport) as client:
            job = await call(client, "submit_job", spec={"job": "wide", "command": ["echo", json.dumps(result)]})
            [task] = (await call(client, "get_results", kind="job", id=job["id"]))["items"]
        assert task["result"] == result
