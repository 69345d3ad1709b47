"""Runs each case of agent.py. The agents crate tests the limits on the numbers of records."""

import subprocess
from pathlib import Path

import pytest


@pytest.mark.parametrize("case", "result key message names writes timers output stream approval stashes".split())
def test_an_agent_reaches_the_limit(case):
    command = f"prismctl agent run {case} --python none --project . -- python3 agent.py {case}"
    subprocess.run(command.split(), cwd=Path(__file__).parent, check=True, timeout=300)
