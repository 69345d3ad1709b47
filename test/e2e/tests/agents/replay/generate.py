"""Generates the source of an async agent from a seed. `python3 generate.py SEED` prints it.

A program is a tree, and a node's name extends its parent's. Each node takes the decisions so far
and returns them with its own, so the arguments of a step show which path led to it.
"""

import random
import sys
import textwrap

# {a}, {b} and {c} are nodes that finish. {x} may never finish. {A}, {B} and {X} are their names.
CONSTRUCTS = {
    "wait": """
        async with tasks(seen, {A}={a}, {X}={x}, {B}={b}) as group:
            done, _ = await asyncio.wait(group, return_when=asyncio.FIRST_COMPLETED)
        return group.decide("{name}", [task for task in group if task in done])
    """,
    "wait_for": """
        try:
            return decide(await asyncio.wait_for({x}, {timeout}), "{name}", "in time")
        except asyncio.TimeoutError:
            return decide(seen, "{name}", "timed out", cancelled=["{X}"])
    """,
    "gather": """
        return merge(*await asyncio.gather({a}, work("{B}", seen)))
    """,
    "first": """
        mail = await prism.receive.options(name="{name}m").start.aio("mail")
        try:
            alarm = await prism.sleep.options(name="{name}s").start.aio({short})
            winner = await prism.first.aio(mail, alarm)
            if winner is mail:
                keep("{name}", seen, await mail.result.aio())
        finally:
            if key("{name}", seen) not in INBOX:
                await mail.cancel.aio()
        return decide(seen, "{name}", winner.name)
    """,
    "as_completed": """
        async with tasks(seen, {A}={a}, {B}={b}) as group:
            order = [await task for task in asyncio.as_completed(group)]
        return decide(merge(*[result for _, result in order]), "{name}", [name for name, _ in order])
    """,
    "cancel": """
        task = asyncio.create_task({x})
        try:
            seen = await {a}
        finally:
            running = task.cancel()
        return decide(seen if running else merge(seen, task.result()), "{name}", running)
    """,
    "stash": """
        async with prism.fiber("{name}", {{"next": 0, "seen": seen, "inbox": {{}}}}) as fiber:
            seen = fiber.state["seen"]
            INBOX.update(fiber.state["inbox"])
            for number in range(fiber.state["next"], 2):
                seen = {{**seen, "round": number}}
                seen = {{**await {a}, "round": ""}}
                await fiber.stash.aio({{"next": number + 1, "seen": seen, "inbox": inbox_of("{name}")}})
        return seen
    """,
    "wait_timeout": """
        async with tasks(seen, {A}={a}, {X}={x}) as group:
            done, _ = await asyncio.wait(group, timeout={timeout})
        return group.decide("{name}", [task for task in group if task in done])
    """,
    "step_timeout": """
        try:
            await work("{A}", seen, hangs={coin}, timeout={short}, max_attempts=1, on_exhausted="raise")
        except prism.StepFailed as error:
            return decide(seen, "{name}", error.code)
        return decide(seen, "{name}", "in time")
    """,
    "cancel_fiber": """
        with prism.fiber("{name}") as fiber:
            group = tasks(seen, {X}=until_cancelled({x}, "{X}", seen))
        async with group:
            seen = await {a}
            await fiber.cancel.aio()
            return merge(seen, (await group[0])[1])
    """,
    "sequence": """
        seen = await {a}
        return await ({b} if parity(seen) else {c})
    """,
}
LEAVES = [
    "work({}, seen)",
    "work({}, seen)",
    "work({}, seen, writes=True)",
    "work({}, seen, fails_once=True)",
    "work({}, seen, nested=True)",
    "command({}, seen)",
    "receive({}, seen)",
    "receive({}, seen)",
    "sleep({}, seen, 0.02)",
]
ENDLESS_LEAVES = ["work({}, seen, hangs=True)", "receive({}, seen, 'never')", "sleep({}, seen, 3600)"]


class Generator:
    def __init__(self, seed):
        self.random = random.Random(seed)
        self.functions = []

    def node(self, name, depth, kinds):
        if depth and self.random.random() < 0.5:
            return self.construct(self.random.choice(kinds), name, depth - 1, kinds)
        return self.random.choice(LEAVES).format(f'"{name}"')

    def construct(self, kind, name, depth, kinds):
        template, choice = textwrap.dedent(CONSTRUCTS[kind]).strip(), self.random.choice
        if kind == "stash":  # A node has one round number, so loops do not nest.
            kinds = [other for other in kinds if other != kind]
        # The longest of these times outlasts the agent's `idle_after`.
        short, endless = choice([0.02, 0.05, 0.1, 0.7]), choice([True, False, False])
        fields = {"name": name, "short": short, "coin": choice([True, False])}
        fields["timeout"] = short if endless else choice([short, short, 30])
        for child in "abcx":
            fields[child.upper()] = name + child
            if child == "x" and endless:
                fields[child] = choice(ENDLESS_LEAVES).format(f'"{name}x"')
            elif f"{{{child}}}" in template:
                fields[child] = self.node(name + child, depth, kinds)
        body = textwrap.indent(template.format(**fields), "    ")
        self.functions.append(f"async def {kind}_{name}(seen):\n{body}\n")
        return f"{kind}_{name}(seen)"


def generate(seed):
    """Consecutive seeds have different constructs at the root. The first of each has only leaves."""
    generator, kinds = Generator(seed), list(CONSTRUCTS)
    cycle, root = divmod(seed, len(kinds))
    generator.construct(kinds[root], "n", min(cycle, 2), kinds)
    head = "import asyncio\nimport prism\nfrom operations import *\n"
    return "\n".join([head, *generator.functions, f"run({kinds[root]}_n)\n"])


if __name__ == "__main__":
    print(generate(int(sys.argv[1])))
