"""Tests the lazy exports."""

import ast
import subprocess
import sys
import unittest
from pathlib import Path

import prism


class Package(unittest.TestCase):
    def test_type_checkers_and_programs_see_the_same_names(self):
        nodes = ast.walk(ast.parse(Path(prism.__file__).read_text()))
        typed = {node.name for node in nodes if isinstance(node, ast.alias)}
        self.assertEqual({name for name in prism.__all__ if getattr(prism, name)}, typed)

    def test_a_simple_agent_loads_no_slow_module(self):
        program = "import sys; from prism import agent, step, sleep, receive, fiber; print(*sys.modules)"
        root = Path(prism.__file__).parents[1]
        loaded = subprocess.check_output([sys.executable, "-BSc", program], cwd=root, text=True).split()
        self.assertFalse(
            {"asyncio", "inspect", "prism.testing", "http.client", "sqlite3", "ssl"} & set(loaded)
        )
