"""The steps and helpers of generated programs. They report to the oracle, and check nothing themselves."""

import asyncio
import json
import os
import socket
import zlib

import prism
from slot_files import prepare_slots, read_values, write_value

PROXY = f"/outside/{os.environ['PRISM_AGENT']}.socket"
RETRY = {"on_crash": "retry", "max_attempts": 100}
BACKOFF = {"initial": 0.01, "max": 0.01}
INBOX = {}
COMMAND = """
report() { /outside/http-request -f -m 0 --unix-socket "$0" -d "$2" "http://oracle/$1"; }
value=$(report effect "${2%\\}}, \\"effect_key\\": \\"$PRISM_EFFECT_KEY\\"}" | tr -d '"')
printf %s "$value" > "$PRISM_AGENT_DIR/$1"
sleep "$(report written "{\\"node\\": \\"$1\\"}")"
printf %s "$value"
"""


def report(event, **fields):
    """Blocks, so that a report does not change the order of tasks."""
    body = json.dumps(fields)
    with socket.socket(socket.AF_UNIX) as oracle:
        oracle.connect(PROXY)
        oracle.sendall(f"POST /{event} HTTP/1.1\r\nContent-Length: {len(body)}\r\n\r\n{body}".encode())
        return json.loads(oracle.makefile("rb").read().partition(b"\r\n\r\n")[2])


def key(name, seen):
    return f"{name}.{seen['round']}"


def decide(seen, name, outcome, cancelled=()):
    return {**seen, key(name, seen): outcome, **{f"!{key(loser, seen)}": True for loser in cancelled}}


def merge(*branches):
    return {name: outcome for seen in branches for name, outcome in seen.items()}


def parity(seen):
    return zlib.crc32(json.dumps(seen, sort_keys=True).encode()) % 2


class tasks(list):
    """Tasks that return their name and result. Leaving the block cancels those that still run."""

    def __init__(self, seen, **branches):
        async def named(name):
            return name, await branches[name]

        super().__init__(asyncio.create_task(named(name), name=name) for name in branches)
        self.seen = seen

    async def __aenter__(self):
        return self

    async def __aexit__(self, *_):
        for task in self:
            task.cancel()
        for outcome in await asyncio.gather(*self, return_exceptions=True):
            if isinstance(outcome, Exception):
                raise outcome

    def decide(self, name, done):
        results = dict(task.result() for task in done)
        losers = [task.get_name() for task in self if task not in done]
        return decide(merge(self.seen, *results.values()), name, list(results), losers)


async def until_cancelled(branch, name, seen):
    try:
        return decide(await branch, f"{name}-fiber", "finished")
    except prism.StepCancelled:
        return decide(seen, f"{name}-fiber", "cancelled", [name])


async def work(name, seen, *, hangs=False, fails_once=False, nested=False, **options):
    node = key(name, seen)

    async def body(seen):
        step = prism.current_step()
        value = report("effect", node=node, seen=seen, effect_key=step.effect_key)
        if nested:
            await work(f"{name}i", seen)
        write_value(value)
        delay = report("written", node=node)
        await asyncio.sleep(3600 if hangs else delay)
        if fails_once and step.number == 1:
            raise ConnectionError("planned failure")
        return value

    body.__name__ = body.__qualname__ = name
    report(
        "result", node=node, value=await prism.step(body, **{**RETRY, "backoff": BACKOFF, **options})(seen)
    )
    return seen


async def command(name, seen):
    node = key(name, seen)
    argv = ["sh", "-ec", COMMAND, PROXY, node, json.dumps({"node": node, "seen": seen}, sort_keys=True)]
    ended = await prism.command.options(name=name).aio(argv, **RETRY)
    report("result", node=node, value=ended.stdout)
    return seen


async def sleep(name, seen, seconds):
    await prism.sleep.options(name=name).aio(seconds)
    return seen


async def receive(name, seen, subject="mail"):
    message = await prism.receive.options(name=name).aio(subject)
    keep(name, seen, message)
    return decide(seen, name, message.body)


def keep(name, seen, message):
    INBOX[key(name, seen)] = message.body


def inbox_of(name):
    return {node: body for node, body in INBOX.items() if node.startswith(name)}


def write_effect(node):
    value = report("effect", node=node, seen={}, effect_key=prism.current_step().effect_key)
    write_value(value)
    report("written", node=node)


def connect():
    """Sends the program's calls through the test's proxy."""
    files = read_values()
    prepare_slots()
    report("started", socket=os.environ["PRISM_AGENT_SOCKET"], files=files)
    os.environ["PRISM_AGENT_SOCKET"] = PROXY


def run(root):
    @prism.agent
    async def main():
        seen = await work("last", {**await root({"round": ""}), "inbox": INBOX})
        await prism.receive.options(name="end").aio("end")
        report("ended", seen=seen)

    connect()
    main.run()
