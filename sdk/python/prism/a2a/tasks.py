"""Checks a peer's tasks and messages, and reduces them to snapshots for the journal.

A snapshot has the fields of `A2AReply`, with any state, and a `mark` that identifies the task's status.
"""

from __future__ import annotations

from typing import Any

from ..agents.session import Json
from .network import PeerFailure

FAILED_STATES = ("failed", "rejected", "canceled")
FINISHED_STATES = ("completed", *FAILED_STATES)
ASKING_STATES = ("input_required", "auth_required")
_STATES = {
    f"TASK_STATE_{it.upper()}": it for it in (*FINISHED_STATES, *ASKING_STATES, "submitted", "working")
}


def listed(value: object) -> list[Json]:
    """Return the objects in a list that the peer may have left out."""
    return [item for item in value if isinstance(item, dict)] if isinstance(value, list) else []


def snapshot_of_message(url: str, message: Any) -> Json:
    """Return the snapshot for a direct reply."""
    _check(url, "message", isinstance(message, dict) and _has_valid_parts(message))
    parts, context = message.get("parts") or [], _optional_text(message.get("contextId"))
    return {"state": "completed", "task": None, "context": context, "message": parts, "artifacts": []}


def snapshot_of_task(url: str, task: Any) -> Json:
    _check(url, "task", isinstance(task, dict) and isinstance(task.get("status"), dict))
    status, artifacts = task["status"], task.get("artifacts") or []
    message, state = status.get("message") or {}, status.get("state", "TASK_STATE_SUBMITTED")
    _check(url, "task", _optional_text(task.get("id")) and isinstance(artifacts, list))
    _check(url, "task", all(isinstance(it, dict) and _has_valid_parts(it) for it in (message, *artifacts)))
    _check(url, "task state", state == "TASK_STATE_UNSPECIFIED" or str(state) in _STATES)
    return {
        "state": _STATES.get(state, "submitted"),
        "task": task["id"],
        "context": _optional_text(task.get("contextId")),
        "message": message.get("parts") or [],
        "artifacts": artifacts,
        "mark": [_optional_text(status.get("timestamp")), _optional_text(message.get("messageId"))],
    }


def is_same_status(snapshot: Json, mark: list[str | None]) -> bool:
    """A server may move the status message to the history when an answer arrives, without a new status."""
    timestamp, message = snapshot["mark"]
    return timestamp == mark[0] and message in (None, mark[1])


def _has_valid_parts(holder: Json) -> bool:
    parts = holder.get("parts") or []
    return parts == listed(parts) and all(isinstance(part.get("text") or "", str) for part in parts)


def _optional_text(value: object) -> str | None:
    return value if isinstance(value, str) and value else None


def _check(url: str, noun: str, is_valid: object) -> None:
    if not is_valid:
        raise PeerFailure("unsupported", f"{url} sent a {noun} that is not valid in A2A 1.0; fix that server")
