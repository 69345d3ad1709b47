"""Runs `main` or `upgraded` of a scenario as an agent."""

import importlib
import sys

code = getattr(importlib.import_module(f"cases.{sys.argv[1]}"), sys.argv[2])
code.serve() if isinstance(code, type) else code.run()
