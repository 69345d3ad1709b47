"""The checkpointer."""

from __future__ import annotations

import asyncio
import sqlite3
from collections.abc import AsyncIterator, Iterator, Sequence
from typing import Any

from langchain_core.runnables import RunnableConfig
from langgraph.checkpoint.base import BaseCheckpointSaver, CheckpointTuple, get_checkpoint_id
from langgraph.checkpoint.serde.base import SerializerProtocol
from langgraph.checkpoint.serde.types import INTERRUPT, RESUME
from langgraph.checkpoint.sqlite import SqliteSaver

from .._json import digest
from ..agents.directory import checkpoint as save_directory
from ..agents.forks import BEFORE_FORK
from ..agents.scope import current
from .langgraph_database import Database, open_database, prepare_for_fork
from .langgraph_tables import Key
from .langgraph_tasks import RUN, GraphRun
from .langgraph_values import SharingSerializer, plain_serializer

# The start of the task ID of a write that holds the steps of an interrupted task. LangGraph never sees it.
_STEPS_OF = "prism:"


def _key(config: RunnableConfig, id: str | None = None) -> Key:
    names = config["configurable"]
    return Key(str(names["thread_id"]), names.get("checkpoint_ns", ""), id or get_checkpoint_id(config) or "")


def save() -> None:
    """Save the directory, unless the enclosing step does so when it ends."""
    if not current().writer:
        save_directory()


class PrismSaver(BaseCheckpointSaver[str]):
    """A checkpointer in the agent's directory. A write returns once the cluster has saved it.

    It uses `file` and the directory `FILE.d`, from the first time that an agent needs them.
    """

    def __init__(self, file: str = "langgraph.db", *, serde: SerializerProtocol | None = None) -> None:
        super().__init__(serde=serde)
        self._file = file
        BEFORE_FORK[PrismSaver, file] = lambda: prepare_for_fork(file)

    def setup(self) -> None:
        """Create the tables. The first use also does."""
        self._open()

    def get_tuple(self, config: RunnableConfig) -> CheckpointTuple | None:
        key = _key(config)
        if run := RUN.get():
            run.namespaces.add(key.namespace)
        with self._open(key.thread).transaction() as database:
            rows = database.tables.find(key if key.id else database.tables.latest(*key[:2]))
            with database.tables.view([rows]) as view:
                found = self._sqlite(database, view).get_tuple(config)
        if not found:
            return None
        writes = []
        for task, channel, value in found.pending_writes or ():
            if task.startswith(_STEPS_OF):
                database.interrupted[task.removeprefix(_STEPS_OF)] = value
            else:
                writes.append((task, channel, value))
        return found._replace(pending_writes=writes)

    def list(self, config: RunnableConfig | None, **options: Any) -> Iterator[CheckpointTuple]:
        thread = _key(config).thread if config else None
        if config and (run := RUN.get()):
            run.namespaces.add(_key(config).namespace)
        with self._open(thread).transaction() as database:
            checkpoints = database.tables.of_thread(thread)
            with database.tables.view({**rows, "writes": []} for rows in checkpoints.values()) as view:
                # Only the selection matters here. Each state is loaded when the caller gets to it.
                selector = self._sqlite(database, view)
                selector.serde = _Unloaded()
                selected = [found.config for found in selector.list(config, **options)]
        return filter(None, map(self.get_tuple, selected))

    def put(
        self, config: RunnableConfig, checkpoint: Any, metadata: Any, new_versions: Any
    ) -> RunnableConfig:
        key = _key(config, checkpoint["id"])
        with self._open(key.thread).transaction() as database:
            if not _is_undone(database, RUN.get()):
                database.undo.before_write(key)
                self._sqlite(database, database.connection).put(config, checkpoint, metadata, new_versions)
                database.tables.archive(database.undo.pinned())
        save()
        return {"configurable": dict(zip(("thread_id", "checkpoint_ns", "checkpoint_id"), key))}

    def put_writes(
        self, config: RunnableConfig, writes: Sequence[tuple[str, Any]], task_id: str, task_path: str = ""
    ) -> None:
        channels = {channel for channel, _ in writes}
        if channels - {RESUME} and (edits := current().session.attribute_edits):
            edits.note_node_end()
        with self._open(_key(config).thread).transaction() as database:
            # A task that runs again, as after an interrupt, must replay its steps from the first.
            run = database.task_runs.pop(task_id, None) if channels - {RESUME} else None
            task = run.tasks.pop(task_id, None) if run else None
            if not _is_undone(database, run or RUN.get()):
                database.undo.before_write(_key(config))
                sqlite = self._sqlite(database, database.connection)
                if task and INTERRUPT in channels and task.memo.steps:
                    sqlite.put_writes(config, [(INTERRUPT, task.memo.dump())], _STEPS_OF + task_id)
                sqlite.put_writes(config, writes, task_id, task_path)
        save()

    def delete_thread(self, thread_id: str) -> None:
        self._open(str(thread_id)).delete_thread(str(thread_id))
        save()

    def get_next_version(self, current: str | None, channel: None) -> str:
        return SqliteSaver.get_next_version(self, current, channel)  # type: ignore[arg-type]

    async def aget_tuple(self, config: RunnableConfig) -> CheckpointTuple | None:
        return await asyncio.to_thread(self.get_tuple, config)

    async def alist(self, config: RunnableConfig | None, **options: Any) -> AsyncIterator[CheckpointTuple]:
        for found in await asyncio.to_thread(lambda: [*self.list(config, **options)]):
            yield found

    async def aput(
        self, config: RunnableConfig, checkpoint: Any, metadata: Any, new_versions: Any
    ) -> RunnableConfig:
        return await asyncio.to_thread(self.put, config, checkpoint, metadata, new_versions)

    async def aput_writes(self, *args: Any, **kwargs: Any) -> None:
        await asyncio.to_thread(self.put_writes, *args, **kwargs)

    async def adelete_thread(self, thread_id: str) -> None:
        await asyncio.to_thread(self.delete_thread, thread_id)

    def _open(self, thread: str | None = None) -> Database:
        database = open_database(self._file)
        if thread is not None:
            database.check_thread(thread)
        return database

    def _values(self, database: Database) -> SharingSerializer:
        return SharingSerializer(database.objects, self.serde)

    def _sqlite(self, database: Database, connection: sqlite3.Connection) -> SqliteSaver:
        saver = SqliteSaver(connection, serde=self._values(database))
        saver.is_setup = True
        return saver

    def _position(self, database: Database, thread: str) -> str:
        """Return a digest that changes when a thread takes an input. Files of older SDKs hold it."""
        if not (key := database.tables.latest(thread, "")).id:
            return ""
        writes = [row for row in database.tables.find(key)["writes"] if row["channel"] == RESUME]
        writes.sort(key=lambda row: (row.get("task_path", ""), row["task_id"]))
        answers = [self._values(database).loads_typed((row["type"], row["value"])) for row in writes]
        return digest([key.id, plain_serializer(self.serde).dumps_typed(answers)])


def _is_undone(database: Database, run: GraphRun | None) -> bool:
    """A cancelled graph stops in the background, and must not write after its turn has failed."""
    return run is not None and run.turn in database.undo.failed_turns


class _Unloaded:
    """A serializer that leaves values as they are."""

    def dumps_typed(self, obj: Any) -> Any:
        return obj

    def loads_typed(self, data: tuple[str, bytes]) -> Any:
        return data
