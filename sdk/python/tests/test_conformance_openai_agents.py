"""Holds the OpenAI Agents SDK adapter to the rules in `test/adapters`."""

# needs: frameworks

import sys
import unittest
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[3] / "test/adapters"))

from agents import OpenAIChatCompletionsModel, OpenAIResponsesModel
from driver_openai_agents import OpenAIDriver
from player import play_all


class Conformance(unittest.TestCase):
    def test_chat_completions(self):
        play_all(self, OpenAIDriver(OpenAIChatCompletionsModel))

    def test_streamed_chat_completions(self):
        play_all(self, OpenAIDriver(OpenAIChatCompletionsModel, stream=True))

    def test_responses(self):
        play_all(self, OpenAIDriver(OpenAIResponsesModel))

    def test_streamed_responses(self):
        play_all(self, OpenAIDriver(OpenAIResponsesModel, stream=True))
