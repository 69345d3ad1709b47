"""Gives each task of a graph a scope for its steps."""

from __future__ import annotations

import threading
from itertools import takewhile
from typing import Any

from langgraph.config import get_config

from .._json import digest
from ..agents.memo import StepMemo
from ..agents.scope import RESOLVERS, Scope, current, labelled
from .langgraph_database import Database
from .langgraph_saver import PrismSaver
from .langgraph_tasks import RUN, GraphRun, TaskScope

# A step in a node may call a model, so its three attempts span 40 seconds.
NODE_DEFAULTS = {"backoff": {"initial": 10, "factor": 3}}
TOOL_DEFAULTS = {"on_exhausted": "raise"}
_selecting = threading.Lock()


def _config() -> Any:
    try:
        return get_config()
    except RuntimeError:
        return {}


def _resolve(scope: Scope) -> Scope:
    """Name steps after their graph task. Recovery skips finished tasks, so counts across tasks shift."""
    config = _config()
    if not isinstance(saver := config.get("configurable", {}).get("__pregel_checkpointer"), PrismSaver):
        return scope
    database = saver._open()
    return _select(scope, database, RUN.get() or database.direct_run, config)


def _select(scope: Scope, database: Database, run: GraphRun, config: Any) -> Scope:
    segments = config["metadata"]["langgraph_checkpoint_ns"].split("|")
    tasks = [index for index, segment in enumerate(segments) if ":" in segment]
    if run is not database.direct_run:
        # The tasks of a subgraph without checkpoints get new IDs in each run, so they use the enclosing task.
        tasks = [*takewhile(lambda index: "|".join(segments[:index]) in run.namespaces, tasks)] or tasks
    node, _, task = segments[tasks[-1]].partition(":")
    execution = getattr(config["configurable"].get("__pregel_runtime"), "execution_info", None)
    attempt = getattr(execution, "node_attempt", 1)
    with _selecting:
        known = run.tasks.get(task)
        # A retry after an outage replays the node's steps. The program's own retry policy repeats them.
        if not known or (known.node_attempt < attempt and known.retries < run.retries):
            path = scope.qualify(labelled(node, digest(task)))
            memo = StepMemo(path, database.interrupted.get(task))
            known = run.tasks[task] = TaskScope(scope.child(path), run, memo, attempt)
            database.task_runs[task] = run
            if run is not database.direct_run:
                run.paths.add(path)
                if scope.session.replays:
                    own = TOOL_DEFAULTS if node in run.tool_nodes else NODE_DEFAULTS
                    known.step_defaults = {**own, **scope.step_defaults}
    return scope if scope.path.startswith(known.path) else known


RESOLVERS.append(_resolve)


def invoked_scope() -> TaskScope | None:
    """Return the scope of the calling code if it runs in a task of `invoke`."""
    run, config = RUN.get(), _config()
    if not (run and "langgraph_checkpoint_ns" in config.get("metadata", {})):
        return None
    if not isinstance(scope := current(), TaskScope):
        # The task belongs to a graph with another checkpointer.
        scope = _select(scope, run.database, run, config)
    return scope if isinstance(scope, TaskScope) else None


def began_in_older_sdk(database: Database) -> bool:
    """Return whether the calling task belongs to a checkpoint that an older SDK wrote."""
    ids = _config().get("configurable", {}).get("checkpoint_map") or {}
    return bool(ids) and max(ids.values()) <= database.converted_until
