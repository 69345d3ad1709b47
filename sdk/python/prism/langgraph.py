"""Runs LangGraph graphs durably in an agent. Needs `langgraph` and `langgraph-checkpoint-sqlite`.

    graph = builder.compile(checkpointer=PrismSaver())
    result = invoke(graph, {"topic": "tides"})

Finished nodes never run again. An interrupted node restarts, and replays its steps. Each request to a chat
model and each tool call is a step. A tool or model sets its own policy with
`metadata={"prism": {"on_crash": "retry"}}`. With `{"prism": False}` it runs outside a step, so that a tool
can wait for `prism.approval` without a process.
"""

from __future__ import annotations

import asyncio
from typing import Any

from .adapters.versions import require_supported

require_supported("langgraph")
# ruff: noqa: E402

from langchain_core.runnables import RunnableConfig

from ._dual import Async, Operation
from .adapters import langgraph_model_streams, langgraph_models, langgraph_store, langgraph_tools
from .adapters.langgraph_invocation import Invocation
from .adapters.langgraph_saver import PrismSaver
from .adapters.langgraph_store import PrismStore
from .agents.scope import current
from .errors import UsageError

__all__ = ["PrismSaver", "PrismStore", "invoke"]

langgraph_models.install()
langgraph_model_streams.install()
langgraph_store.install()
langgraph_tools.install()


@Operation
def invoke(
    graph: Any, input: Any, config: RunnableConfig | None = None, *, stream: bool = False, **options: Any
) -> Async[Any]:
    """Invoke a graph once. A replay resumes it or returns its output, where `graph.invoke` would restart.

    The `thread_id` defaults to `main` and must be the same on a replay. With `stream`, all models use
    their streaming APIs, so that step streams and callbacks get the tokens as they arrive.

    In an `on_message` turn, the thread returns to its earlier state if the turn fails, or if the provider
    refuses a request.
    """
    saver = graph.checkpointer
    if not isinstance(saver, PrismSaver):
        raise UsageError("the graph is not durable; compile it with checkpointer=PrismSaver()")
    configurable = {"thread_id": "main", **(config or {}).get("configurable", {})}
    options.update(config={**(config or {}), "configurable": configurable}, durability="sync")
    thread = str(configurable["thread_id"])
    database, parent = saver._open(thread), current()
    # Tasks advance in their recorded order, so each turn may have a task of its own.
    scope = parent.child(parent.claim(f"graph:{thread}", ordered=parent.is_ordered() and _in_task()))
    return Invocation(scope, saver, database, thread, graph, input, options, stream).result()


def _in_task() -> bool:
    return asyncio._get_running_loop() is not None
