"""Tells Prism which remote tasks may be running. That list outlives processes, stashes and turns.

An entry's note names the peer and the credentials only by their hashes. A process that cancels the
task gets both from a handle that the program has created, if need be in a replay.
"""

from __future__ import annotations

import json

from .._json import digest
from ..agents.attempt import Attempt
from ..agents.session import Json, Session
from .peer import PeerAddress

# By address, and then by credentials.
_known_peers: dict[str, dict[str, PeerAddress]] = {}


def _address(peer: PeerAddress) -> str:
    return digest([peer.url, peer.endpoint])


def note_peer(peer: PeerAddress) -> None:
    _known_peers.setdefault(_address(peer), {})[peer.fingerprint("")] = peer


def find_peer(note: Json) -> PeerAddress | None:
    """Prefer the credentials of the call. A token may have been replaced since."""
    peers = list(_known_peers.get(note["peer"], {}).values())
    return min(peers, key=lambda it: it.fingerprint(note["id"]) != note["caller"], default=None)


class OpenTasks:
    """The entries for one peer. Changes commit with the outcome of the given attempt."""

    def __init__(self, session: Session, peer: PeerAddress) -> None:
        self._entries, self._peer = session.outside_work, peer

    def add(self, attempt: Attempt, message: str, task: str | None) -> None:
        """List a task. Until its ID is known, the message's ID stands for it."""
        peer, key = self._peer, self._key(message, task)
        fields = {"peer": _address(peer), "caller": peer.fingerprint(message), "id": message, "task": task}
        note, name = json.dumps(fields), f"task {peer.quote(task)}" if task else f"message {message}"
        if task:
            self._end(attempt, self._key(message, None))
        attempt._add("outside_work", {"key": key, "description": f"A2A {name} at {peer.url}", "note": note})
        self._entries[key] = {"note": note, "fiber": attempt.name.rpartition("/")[0]}

    def remove(self, attempt: Attempt, message: str, task: str | None) -> None:
        """Report that the message's task has ended, or never began."""
        for key in sorted({self._key(message, None), self._key(message, task)}):
            self._end(attempt, key)

    def give_up(self, message: str, task: str | None) -> None:
        """Leave a task in Prism's list, but make no further try in this process."""
        self._entries.pop(self._key(message, task), None)

    def _end(self, attempt: Attempt, key: str) -> None:
        attempt._add("outside_work", {"key": key})
        self._entries.pop(key, None)

    def _key(self, message: str, task: str | None) -> str:
        return digest([_address(self._peer), {"task": task} if task else message])
