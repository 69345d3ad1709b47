"""The base of the OpenAI Agents SDK adapter's tests: a scripted model, and a run that is then replayed."""

import sys
import unittest
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[3] / "test/adapters"))

import agents
import openai
from mock_model import MockModel

import prism
import prism.openai_agents
from prism.testing import Runner

agents.set_trace_processors([])


def call(tool, *items):
    return {"calls": [{"tool": tool, "item": item} for item in items or ["book"]]}


def text(text="Done."):
    return {"text": text}


@prism.step
def deliver() -> None:
    pass


class AdapterCase(unittest.TestCase):
    def setUp(self):
        self.runner = Runner(timeout=120).__enter__()
        self.addCleanup(self.runner.close)
        self.server = MockModel(lambda: self.runner.now)
        self.addCleanup(self.server.__exit__)
        self.effects, self.seen = [], []

    def model(self, kind=agents.OpenAIResponsesModel):
        return kind("mock", openai.AsyncOpenAI(base_url=self.server.url, api_key="unused"))

    def agent(self, name="chat", **options):
        return agents.Agent(name, model=self.model(), **options)

    def start(self, function, *script):
        """Start an agent that runs `function`, is killed, and replays it."""

        @prism.agent
        async def main():
            try:
                self.seen.append(await function())
            except Exception as error:
                self.seen.append(error)
            deliver()

        self.server.load(list(script))
        self.runner.crash_at("deliver")
        self.handle = self.runner.start(main)
        return self.handle

    def outcome(self):
        """Return the value or the exception of the function, which must be the same in the replay."""
        self.handle.result()
        self.assertGreater(len(self.seen), 1)
        self.assertEqual(repr(self.seen[0]), repr(self.seen[-1]))
        return self.seen[0]

    def replayed(self, function, *script):
        self.start(function, *script)
        return self.outcome()

    async def answer(self, agent, **options):
        return (await agents.Runner.run(agent, "hello", **options)).final_output

    @property
    def labels(self):
        return [step.label for step in self.handle.steps]
