"""Uses agents at their limits. The agents crate tests the remaining limits on the numbers of records."""

import json
import os
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from urllib.error import HTTPError
from urllib.parse import quote
from urllib.request import Request, urlopen

import pytest
from test_prismctl import check, ctl


@pytest.fixture(autouse=True)
def directory(monkeypatch):
    monkeypatch.chdir(Path(__file__).parent)


def run(name, *args):
    return ctl(f"agent run {name} --time-limit 5m --python none --project . -- python3 agent.py", *map(str, args))


def api(path, method=None, **body):
    headers = {"Authorization": f"Bearer {os.environ['PRISM_TOKEN']}", "Content-Type": "application/json"}
    data = json.dumps(body).encode() if body else None
    request = Request(f"{os.environ['PRISM_URL']}/api/v1/{path}", data, headers, method=method)
    try:
        with urlopen(request, timeout=300) as response:
            return response.read()
    except HTTPError as error:
        raise RuntimeError(error.read(2000)) from error


def external(name, **spec):
    """Start an agent that has no process, and return a function that requests its steps."""
    api(f"agents/{name}", "PUT", agent=name, external=True, **spec)
    fence = json.loads(api(f"agents/{name}/start", version="1"))["fence"]

    def step(name_of_step, **action):
        reply = json.loads(api(f"agents/{name}/step?fence={fence}", name=name_of_step, **action))
        if reply.get("error"):
            raise RuntimeError(reply["error"])
        return reply.get("result")

    return step


@pytest.mark.parametrize(
    "case", "result key message names writes timers output stream approval stashes job_results".split()
)
def test_an_agent_reaches_the_limit(case):
    run(case.replace("_", "-"), case)


@pytest.mark.parametrize(
    ("script", "limit", "cause"),
    [("seq {} | xargs touch", 20_000, "20,?000"), ("truncate -s {} sparse", 1 << 30, "1024 MiB")],
)
def test_a_directory_is_saved_up_to_the_limit(script, limit, cause):
    check(lambda n: run(f"directory-{n}", "shell", script.format(n)), limit, cause)


@pytest.mark.parametrize(("count", "size"), [(256, 1), (4, (16 << 20) - 64)])  # File headers count too.
def test_the_newest_streams_are_kept(count, size):
    name = f"streams-{count}"
    steps = json.loads(run(name, "streams", count + 1, size))
    sizes = [len(api(f"agents/{name}/stream?step={quote(step)}")) for step in steps]
    assert sizes == [0] + [size] * count


def test_schemas_have_256_kib():
    framing = len('{"m":{"input":{"title":""},"output":null}}')

    def declare(n):
        external(f"schemas-{n}", methods={"m": {"input": {"title": "x" * (n - framing)}}})

    check(declare, 256 << 10, "256 ?Ki|262144")


def test_a_checked_value_has_4_mib():
    external("callee", methods={"m": {"input": {"type": "string"}}})
    step = external("caller")

    def call(n):
        step(str(n), call={"to": "callee", "method": "m", "body": "x" * (n - 2)}, wait=False)

    check(call, 4 << 20, "4 ?Mi|4194304")


def test_1000_subscribers_and_watchers_are_notified():
    def listen(n):
        step = external(f"listener-{n}")
        step("subscribe", subscribe={"topic": "news"})
        step("watch", watch=watch, wait=False)
        return step

    watch = {"key": "news", "after_version": 0}
    with ThreadPoolExecutor(8) as pool:
        *_, last = pool.map(listen, range(1000))
    extra = external("extra")
    for action, fields in [("subscribe", {"topic": "news"}), ("watch", watch)]:
        with pytest.raises(RuntimeError, match="1,?000"):
            extra(action, wait=False, **{action: fields})
    assert extra("publish", publish={"topic": "news", "body": 7})["delivered"] == 1000
    extra("set", set={"key": "news", "value": 7})
    assert last("receive", receive={})["body"] == last("watch", watch=watch)["value"] == 7
