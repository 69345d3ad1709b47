"""Builds the actor for one version of a plan. As a program, it takes the seed and the version."""

import asyncio
import sys
from contextlib import suppress

import prism
from turn_plans import State, generate, operations


def build(plan, number, effect):
    """`effect` is called inside each step, with a name that holds the step's turn and arguments."""
    version = plan.versions[number]

    def step(node):
        def work(node: str) -> str:
            effect(node)
            if node.startswith("broken"):
                raise prism.PermanentError("planned failure")
            return node

        async def work_async(node: str) -> str:
            return work(node)

        function = work_async if plan.is_async else work
        function.__name__ = node.partition(".")[0]
        return prism.step(function, on_crash="retry", max_attempts=100, backoff={"initial": 0.01})(node)

    def blocking(self, turn: dict) -> list:
        work, results = operations(self, version, turn), None
        with suppress(StopIteration):
            while nodes := work.send(results):
                results = prism.receive("go") if nodes == "wait" else prism.parallel(step, nodes)
        return self.view()[0][-1]

    async def concurrent(self, turn: dict) -> list:
        work, results = operations(self, version, turn), None
        with suppress(StopIteration):
            while nodes := work.send(results):
                if nodes == "wait":
                    await prism.receive.aio("go")
                else:
                    results = await asyncio.gather(*map(step, nodes))
        return self.view()[0][-1]

    class Generated(State, prism.Actor):
        chat = prism.on_message(concurrent if plan.is_async else blocking)
        keep = prism.method(concurrent if plan.is_async else blocking)
        read = prism.method(State.view, read_only=True)

    return Generated


if __name__ == "__main__":
    from operations import connect, write_effect

    actor = build(generate(int(sys.argv[1])), int(sys.argv[2]), write_effect)
    connect()
    actor.serve()
