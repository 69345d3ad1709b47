"""Cancels the remote tasks that are still open once a cancelled agent or turn has unwound.

No call waits for such a task: it has asked a question, or its call is inside a step that no longer runs.
"""

from __future__ import annotations

import json
import sys
from contextlib import suppress

from .._dual import BLOCKING, block
from ..agents.fibers import parallel
from ..agents.scope import current
from ..agents.session import Session
from ..errors import Cancelled
from .attempts import CallAttempts
from .calls import DurableCall
from .network import PeerNetwork
from .open_tasks import find_peer

_RETRY_SECONDS = 1
# A peer that is down must not use up the grace period of the others.
_PARALLEL_MAX = 64


async def cancel_open_tasks(session: Session) -> None:
    """Cancel each task in a cleanup step. Prism reports those that stay open."""
    keys = sorted(session.outside_work)
    if BLOCKING.get():
        parallel(_cancel_blocking, keys, limit=_PARALLEL_MAX)
    else:
        await parallel(_cancel, keys, limit=_PARALLEL_MAX)


def _cancel_blocking(key: str) -> None:
    block(_cancel(key))


async def _cancel(key: str) -> None:
    session = current().session
    if not (work := session.outside_work.get(key)):
        return
    note = json.loads(work["note"])
    if not (peer := find_peer(note)):
        problem = f"cannot cancel the remote task of {work['fiber']}, as this process has no A2AAgent for it"
        print(f"prism: {problem}; create the A2AAgent at the top level of the program", file=sys.stderr)
        return
    scope = current().child(f"{work['fiber']}/abandoned")
    scope.cleanup = True
    network = session.adapter_state.get(PeerNetwork) or PeerNetwork()
    call = DurableCall(scope, CallAttempts(network, peer, 0, _RETRY_SECONDS), peer, note["task"])
    # If only a turn was cancelled, Prism refuses the steps for tasks that the turn has not started.
    with suppress(Cancelled):
        await call.abandon(note["id"])
