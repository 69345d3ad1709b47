"""Shared by the programs of released.sh, which may use only what that release's SDK offers."""

import os
from pathlib import Path

import prism

AGENT = os.environ["PRISM_AGENT"].partition("/")[0]


def effect(label):
    with open(f"/outside/{AGENT}.effects", "a") as file:
        file.write(f"{label} {prism.current_step().effect_key}\n")
    return label


@prism.step
def mail(label: str, attachment: object = None) -> str:
    return effect(label)


def upgrade(receive=prism.receive):
    """Waits while the test replaces Prism."""
    Path(f"/outside/{AGENT}.waits").touch()
    return receive("continue")


def replay_again():
    """Restarts once, to replay a journal that both versions have written."""
    marker = Path(f"/outside/{AGENT}.restarted")
    # The release closes cancelled steps in the background, so an exit could park its twin.
    if not marker.exists() and not AGENT.endswith("-old"):
        marker.touch()
        os._exit(1)
