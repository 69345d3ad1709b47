"""The outside world of a scenario: a directory that no replay restores."""

import os
import signal
from pathlib import Path

import prism


def effect(name: str) -> int:
    """Record an effect of the current step, and return how often it has happened."""
    directory = Path(os.environ["SCENARIO_DIR"])
    with open(directory / "effects", "a") as file:
        file.write(f"{name} {prism.current_step().effect_key}\n")
    if (directory / f"kill-{name}").exists():
        (directory / f"kill-{name}").unlink()
        os.kill(os.getpid(), signal.SIGKILL)
    return (directory / "effects").read_text().split().count(name)
