"""Holds the LangGraph adapter to the rules in `test/adapters`."""

# needs: frameworks

import sys
import unittest
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[3] / "test/adapters"))

from driver_langgraph import LangGraphDriver
from player import play_all


class Conformance(unittest.TestCase):
    def test_whole_responses(self):
        play_all(self, LangGraphDriver())

    def test_streamed_responses(self):
        play_all(self, LangGraphDriver(stream=True))
