import base64
import os
import subprocess
from concurrent.futures import ThreadPoolExecutor

import httpx
import pytest
from e2b import NotFoundException, SandboxException
from e2b_code_interpreter import Sandbox


@pytest.fixture(scope="module")
def sandbox():
    with Sandbox.create(envs={"COLOR": "red"}) as created:
        yield created


def output(execution):
    assert execution.error is None
    return "".join(execution.logs.stdout)


def test_concurrent_first_cells_share_one_context(sandbox):
    with ThreadPoolExecutor() as pool:
        runs = pool.map(sandbox.run_code, ["n = globals().get('n', 0) + 1; n"] * 3)
    assert sorted((run.execution_count, run.text) for run in runs) == [(1, "1"), (2, "2"), (3, "3")]


def test_output_includes_child_processes(sandbox):
    run = sandbox.run_code("word = 'é'; print(word)\n!echo {word}; echo problem >&2")
    assert (output(run), run.logs.stderr) == ("é\né\n", ["problem\n"])


def test_a_table_has_html_and_data(sandbox):
    (table,) = sandbox.run_code("import pandas; pandas.DataFrame({'a': [1, None]})").results
    assert table.data == {"a": [1, None]}
    assert "<table" in table.html


def test_a_chart_has_an_image_and_data(sandbox):
    (figure,) = sandbox.run_code("import matplotlib.pyplot as p; p.bar(['a', 'b'], [3, 4]); p.show()").results
    assert base64.b64decode(figure.png).startswith(b"\x89PNG")
    assert [(bar.label, bar.value) for bar in figure.chart.elements] == [("a", 3), ("b", 4)]


@pytest.mark.parametrize(
    "language, code, expected",
    [
        ("python", "1 / 0", ("ZeroDivisionError", "division by zero")),
        ("js", "throw new TypeError('bad')", ("TypeError", "bad")),
        ("bash", "(exit 3)", ("ExitStatus", "3")),
    ],
)
def test_errors_have_a_name_and_value(sandbox, language, code, expected):
    error = sandbox.run_code(code, language=language).error
    assert (error.name, error.value) == expected


@pytest.mark.parametrize(
    "language, code",
    [("python", "!printenv COLOR"), ("js", "console.log(process.env.COLOR)"), ("bash", "printenv COLOR")],
)
def test_variables_apply_to_one_cell(sandbox, language, code):
    assert output(sandbox.run_code(code, language=language, envs={"COLOR": "'$x\n"})).strip() == "'$x"
    assert output(sandbox.run_code(code, language=language)) == "red\n"


@pytest.mark.parametrize(
    "language, endless, read",
    [
        ("python", "kept = 7; print(0)\nwhile True: pass", "print(kept)"),
        ("js", "let kept = 7; console.log(0); for (;;);", "console.log(kept)"),
        ("bash", "declare kept=7; f() { echo; sleep 99; }; f; kept=8", "echo $kept"),
    ],
)
def test_a_disconnect_interrupts_the_cell_and_keeps_variables(sandbox, language, endless, read):
    def disconnect(_message):
        raise InterruptedError

    with pytest.raises(InterruptedError):
        sandbox.run_code(endless, language=language, on_stdout=disconnect)
    assert output(sandbox.run_code(read, language=language)) == "7\n"


def test_javascript_imports_and_awaits(sandbox):
    code = "import { basename as base } from 'path'\nconst text = `\nimport 'x'`;\n[await base('/a/b'), text]"
    for _ in range(2):
        assert sandbox.run_code(code, language="js").results[0].json == ["b", "\nimport 'x'"]


def test_javascript_imports_dynamically(sandbox):
    assert sandbox.run_code("(await import('path')).sep + ' import(x)'", language="js").text == "/ import(x)"


def test_a_context_can_be_restarted_and_removed(sandbox):
    context = sandbox.create_code_context(cwd="/tmp", language="bash")
    assert sandbox.list_code_contexts()[-1].id == context.id
    sandbox.run_code("x=1; cd /", context=context)
    sandbox.restart_code_context(context)
    assert output(sandbox.run_code("echo $x$PWD", context=context)) == "/tmp\n"
    sandbox.remove_code_context(context)
    with pytest.raises(NotFoundException):
        sandbox.run_code("true", context=context)


def test_a_kernel_that_exits_is_reported_and_replaced(sandbox):
    assert "exited with status 4" in sandbox.run_code("exit 4", language="bash").error.value
    assert output(sandbox.run_code("echo back", language="bash")) == "back\n"


def test_an_unknown_language_is_refused(sandbox):
    with pytest.raises(SandboxException, match="not supported"):
        sandbox.run_code("1", language="cobol")


def test_a_new_sandbox_id_reseeds_the_generators(sandbox):
    # Only microVMs fork memory, so the test sends the request that such a fork would receive.
    draw = "[random.random(), numpy.random.rand()]"
    seed = "import random, numpy; random.seed(1); numpy.random.seed(1)"
    sandbox.run_code(seed)
    seeded = sandbox.run_code(draw).results[0].json
    assert sandbox.run_code(f"{seed}; {draw}").results[0].json == seeded
    sandbox.run_code(seed)
    body = f'{{"code": "drawn = {draw}"}}'
    sandbox.commands.run(f"curl -f 127.0.0.1:49999/execute -H Host:localhost -H E2b-Sandbox-Id:fork -d '{body}'")
    assert set(sandbox.run_code("drawn").results[0].json).isdisjoint(seeded)


def test_the_interpreter_is_not_a_public_port(sandbox):
    url = os.environ["E2B_SANDBOX_URL"]
    headers = {"E2b-Sandbox-Id": sandbox.sandbox_id, "E2b-Sandbox-Port": "49999"}
    assert httpx.get(f"{url}/contexts", headers=headers).status_code in (401, 403)
    headers["E2B-Traffic-Access-Token"] = sandbox.traffic_access_token
    assert httpx.post(f"{url}/execute", headers=headers, json={"code": "1"}).status_code == 401


def test_the_interpreter_is_not_listed_as_a_command(sandbox):
    sandbox.run_code("1")
    assert sandbox.commands.list() == []


def test_a_viewer_cannot_run_code_over_the_owners_idle_connection(sandbox):
    key = subprocess.check_output(["prismctl", "token", "create", "reader", "--role", "viewer"], text=True).strip()
    viewer = Sandbox.connect(sandbox.sandbox_id, timeout=1, api_key=key)
    sandbox.run_code("1")
    with pytest.raises(SandboxException, match="viewer"):
        viewer.run_code("1")


RESUMING_READER = """
import json, sys
from urllib.request import Request, urlopen

def send(path, body=None):
    headers = {"Host": "localhost", "E2b-Sandbox-Id": sys.argv[1], "Prism-Cell": "a"}
    return urlopen(Request("http://127.0.0.1:49999" + path, body, headers))

code = "echo one; until [ -e /tmp/resumed ]; do sleep 0.05; done; echo two"
with send("/execute", json.dumps({"code": code, "language": "bash"}).encode()) as first:
    start = first.read(5)
rest = send("/cells/a/5")
open("/tmp/resumed", "w").close()
for line in (start + rest.read()).splitlines():
    print(json.loads(line).get("text", ""), end="")
"""


def test_the_output_of_a_cell_continues_on_another_connection(sandbox):
    sandbox.list_code_contexts()
    sandbox.files.write("/tmp/reader.py", RESUMING_READER)
    result = sandbox.commands.run(f"no_proxy='*' python3 /tmp/reader.py {sandbox.sandbox_id}")
    assert result.stdout == "one\ntwo\n"
