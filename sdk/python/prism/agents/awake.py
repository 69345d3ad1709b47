"""Prevents an idle stop while the program waits for something that would not wake the agent."""

from __future__ import annotations

import threading
import time
from collections.abc import Callable
from contextlib import suppress

from .._dual import block
from ..errors import ApiError, Cancelled, Stopped
from .session import Session

_CHECK_SECONDS = 0.05


def keep_awake(session: Session, needed: Callable[[list[str]], bool], until: Callable[[], bool]) -> None:
    """Keep the process whenever `needed` is true of the awaited steps.

    Both functions run in a thread, because the program may block its event loop.
    """

    def watch() -> None:
        time.sleep(_CHECK_SECONDS)
        while not (session.ended or until()):
            names = session.awaited()
            if needed(names) and names and not session.external:
                # A wait with a timeout keeps the process running.
                with suppress(ApiError, Cancelled, Stopped):
                    block(session.send("wait", {"steps": names[:1], "peek": True, "timeout": 1}))
            time.sleep(_CHECK_SECONDS)

    if session.suspends:
        threading.Thread(target=watch, daemon=True).start()
