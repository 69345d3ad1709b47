"""A prompt that changes between a turn and its replay."""

# needs: frameworks

import itertools

from pydantic_ai import Agent
from pydantic_ai.models.test import TestModel
from test_runner import Case

import prism
from prism.pydantic_ai import PrismDurability


@prism.step
async def deliver() -> None:
    pass


class ChangedPrompts(Case):
    def start(self, afterwards):
        assistant, clock = (
            Agent(TestModel(), name="chat", capabilities=[PrismDurability()]),
            itertools.count(),
        )

        class Chat(prism.Actor):
            answered: list[str] = []  # noqa: RUF012

            @prism.on_message
            async def chat(self, text: str) -> list[str]:
                await assistant.run(f"{next(clock)}: {text}")
                self.answered.append(text)
                if text == "one":
                    await afterwards(replay=next(clock) > 1)
                return self.answered

        return self.runner.start(Chat)

    def test_only_the_turn_fails(self):
        async def crash(replay):
            if not replay:
                raise prism.errors.Stopped("the process restarts")

        agent = self.start(crash)
        with self.assertRaisesRegex(prism.PrismError, "differs from the recorded one"):
            agent.call("chat", "one")
        self.assertEqual(agent.call("chat", "two"), ["two"])

    def test_a_new_step_halts_the_agent_until_the_turn_is_skipped(self):
        async def crash(replay):
            if not replay:
                raise prism.errors.Stopped("the process restarts")
            await deliver()

        agent = self.start(crash)
        agent.send("one")
        self.assertEqual(agent.wait(), "FAILED")
        agent.resume(skip_turn=True)
        self.assertEqual(agent.call("chat", "two"), ["two"])
