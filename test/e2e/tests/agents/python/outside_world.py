"""Effects and kills that no restore undoes."""

import os
import signal
from pathlib import Path

OUTSIDE = Path("/outside" if "PRISM_AGENT" in os.environ else "outside")


def effect(text):
    with open(OUTSIDE / "effects", "a") as file:
        file.write(f"{text}\n")
    return text


def kill_once(point):
    marker = OUTSIDE / f"{point}.killed"
    if not marker.exists():
        marker.touch()
        os.kill(os.getpid(), signal.SIGKILL)


def is_released(point):
    (OUTSIDE / f"{point}.held").touch()
    return (OUTSIDE / f"{point}.released").exists()
