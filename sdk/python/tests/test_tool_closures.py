"""An object that a tool takes from its closure into an attribute stays the same object in a replay."""

# needs: frameworks

import agents
import pydantic_ai
from openai_agents_case import AdapterCase, call, text
from pydantic_ai.models.test import TestModel

import prism
from prism.pydantic_ai import PrismDurability


class ToolClosures(AdapterCase):
    def rows_after_replay(self, run):
        class Table(prism.Actor):
            def __init__(self) -> None:
                self.rows = []

            @prism.on_message
            async def chat(self, _: str) -> list[dict[str, int]]:
                row = {"n": 0}

                async def keep(item: str) -> str:
                    self.rows.append(row)
                    return item

                await run(keep)
                row["n"] = 7
                await prism.approval.aio("continue?")
                return self.rows

        agent = self.runner.start(Table)
        reply = agent.start_call("chat", "go")
        agent.replay()
        agent.approve()
        return reply.result()

    def test_pydantic_ai(self):
        def run(tool):
            options = {"name": "chat", "tools": [tool], "capabilities": [PrismDurability()]}
            return pydantic_ai.Agent(TestModel(), **options).run("go")

        self.assertEqual(self.rows_after_replay(run), [{"n": 7}])

    def test_openai_agents(self):
        def run(tool):
            return self.answer(self.agent(tools=[agents.function_tool(tool)]))

        self.server.load([call("keep"), text()])
        self.assertEqual(self.rows_after_replay(run), [{"n": 7}])
