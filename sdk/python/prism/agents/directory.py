"""The agent's directory and SQLite file, which recover together with the journal.

Read and write them inside steps. Code outside steps runs again on a replay, with the newest files.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path
from typing import TYPE_CHECKING

from .._dual import Operation
from ..errors import UsageError
from .scope import current, reading_scope
from .waits import Call, perform

if TYPE_CHECKING:
    import sqlite3


def directory() -> Path:
    """Return the agent's directory."""
    session = reading_scope().session
    if session.external:
        raise UsageError("an external agent has no directory; keep its state in a stash")
    return Path(session.environ["PRISM_AGENT_DIR"])


def connect(file: str) -> sqlite3.Connection:
    """Open a database in the agent's directory."""
    import sqlite3

    connection = sqlite3.connect(directory() / file, check_same_thread=False)
    # Recovery uses the saved version, never this node's copy.
    connection.execute("PRAGMA synchronous = OFF")
    if reading_scope().query:
        connection.execute("PRAGMA query_only = ON")
    return connection


@contextmanager
def db() -> Iterator[sqlite3.Connection]:
    """Open `agent.db` for a `with` block, which commits at its end or rolls back on an exception."""
    with closing(connect("agent.db")) as connection, connection:
        yield connection


@Operation
async def checkpoint() -> None:
    """Save the directory now."""
    directory()
    scope = current()
    scope.check_can_save("a checkpoint")
    await perform(scope, Call("other", (), lambda: scope.session.call("checkpoint", {})))
