"""Runs LangGraph graphs durably in an agent. Needs `langgraph` and `langgraph-checkpoint-sqlite`.

    graph = builder.compile(checkpointer=PrismSaver())
    result = invoke(graph, {"topic": "tides"})

Finished nodes never run again. An interrupted node restarts, and replays the Prism steps inside it.
"""

from __future__ import annotations

import asyncio
from dataclasses import dataclass
from typing import Any

from langchain_core.runnables import RunnableConfig
from langgraph.errors import GraphBubbleUp
from langgraph.types import Command

from ._dual import BLOCKING, Async, Operation, call_user, in_thread
from .adapters.failures import dump_error, load_error
from .adapters.langgraph_errors import close_tool_calls, with_defaults
from .adapters.langgraph_saver import RUN, PrismSaver
from .adapters.langgraph_streams import streaming
from .adapters.langgraph_upgrades import missing_parts
from .adapters.tasks import GraphRun
from .agents.attempt import run_step
from .agents.pins import BOOKKEEPING
from .agents.scope import Scope, current
from .agents.session import Json, result_of
from .agents.waits import Call, Waiting, perform
from .errors import PermanentError, StepCancelled, StepFailed, UsageError, describe

__all__ = ["PrismSaver", "invoke"]


@Operation
def invoke(
    graph: Any, input: Any, config: RunnableConfig | None = None, *, stream: bool = False, **options: Any
) -> Async[Any]:
    """Invoke a graph once. A replay resumes it or returns its output, where `graph.invoke` would restart.

    The `thread_id` defaults to `main` and must be the same on a replay. With `stream`, all models use
    their streaming APIs, so that step streams and callbacks get the tokens as they arrive.
    """
    saver = graph.checkpointer
    if not isinstance(saver, PrismSaver):
        raise UsageError("the graph is not durable; compile it with checkpointer=PrismSaver()")
    configurable = {"thread_id": "main", **(config or {}).get("configurable", {})}
    options.update(config={**(config or {}), "configurable": configurable}, durability="sync")
    thread = str(configurable["thread_id"])
    parent = current()
    # Tasks advance in their recorded order, so each turn may have a task of its own.
    scope = parent.child(parent.claim(f"graph:{thread}", ordered=parent.is_ordered() and _in_task()))
    return _Invocation(scope, saver, thread, graph, input, options, stream).result()


def _in_task() -> bool:
    return asyncio._get_running_loop() is not None


@dataclass
class _Invocation:
    """The steps `start` and `end` give an invocation a place in the journal. The saver has its output."""

    scope: Scope
    saver: PrismSaver
    thread: str
    graph: Any
    input: Any
    options: dict[str, Any]
    stream: bool

    async def result(self) -> Any:
        scope, name = self.scope, self.scope.path
        if not scope.is_ordered():
            await self._execute(GraphRun(scope.session))
        # Steps that were added to an invocation of an older SDK would be out of order.
        elif scope.qualify("start") in scope.session.history or not self.saver._output(name):
            position = await self._start()
            while not await self._end(position):
                pass
        return self.saver.serde.loads_typed(self.saver._output(name))

    async def _start(self) -> int:
        """Let Prism check for a divergence before any node runs."""
        scope = self.scope
        request = {**scope.request("start", scope.path, "start"), "sleep": {"for": 0}, "suspend": False}
        # A node may wait without a process, so the program's timers must be recorded.
        call = Call("step", [request["name"]], lambda: scope.session.poll("step", request), suspends=True)
        result_of(step := await perform(scope, call))
        return int(step["sequence"])

    async def _end(self, position: int) -> bool:
        """Record or replay the outcome. Return false for a failure that an operator has had retried."""
        scope, history = self.scope, self.scope.session.history
        request = {**scope.request("end", scope.path, "end"), **BOOKKEEPING}
        name = request["name"]
        error = None if name in history.sequences else await self._attempt(name, position)

        def outcome() -> None:
            if error:
                raise PermanentError(describe(error))

        try:
            await run_step(scope, request, outcome, lambda _: False)
            return True
        except StepCancelled:
            raise
        except StepFailed as failed:
            raised = error or load_error(self.saver._failure(name), failed)
        if not error and isinstance(raised, StepFailed):
            retried_at = history.sequences.get(raised.step, float("inf"))
            if retried_at > history.sequences.get(name, float("inf")):
                return False
        vars(raised)["prism_step"] = name
        raise raised

    async def _attempt(self, end: str, position: int) -> Exception | None:
        """Run the graph, and return its error."""
        run = GraphRun(self.scope.session, position)

        async def work() -> Exception | None:
            try:
                await self._execute(run)
            except GraphBubbleUp:
                raise
            except Exception as error:
                stored = dump_error(error)
                await in_thread(lambda: self.saver._fail(end, stored))
                return error
            return None

        if BLOCKING.get():
            return await work()
        task = None
        try:
            # This returns after the recorded outcomes, one of which may cancel the invocation.
            await perform(self.scope, Call("wait", (), _nothing))
            stopping = self.saver._stopping.get(self.thread)
            if stopping and not stopping.done():
                await asyncio.wait([stopping])
            self.saver._stopping.pop(self.thread, None)
            return await asyncio.shield(task := asyncio.create_task(work()))
        except asyncio.CancelledError:
            # The graph stops in the background, because a replay would not wait for it either.
            self.scope.session.cancellations.add(end)
            run.cancel()
            if task and task.cancel():
                self.saver._stopping[self.thread] = task
            await perform(self.scope, Call("other", (), _nothing))
            raise

    async def _execute(self, run: GraphRun) -> None:
        if self.saver._output(name := self.scope.path):
            return
        graph, token = with_defaults(self.graph, run), RUN.set(run)
        method = graph.invoke if BLOCKING.get() else graph.ainvoke
        try:
            with run.awake():
                started = await in_thread(self._begin)
                with Waiting(run.session, Call("wait", (), _nothing)), streaming(run, force=self.stream):
                    output = await call_user(lambda: method(None if started else self.input, **self.options))
                await in_thread(lambda: self.saver._finish(name, output))
        finally:
            RUN.reset(token)

    def _begin(self) -> bool:
        name, config = self.scope.path, self.options["config"]
        resumes = self.input is None or isinstance(self.input, Command)
        # The thread of a cancelled invocation may still be here.
        with self.saver._beginning:
            forks = "checkpoint_id" in config["configurable"]
            if not (resumes or forks) and self.saver._follows_unfinished(name, self.thread):
                close_tool_calls(self.graph, config, self.input)
            started = self.saver._begin(name, self.thread)
        if started or (resumes and not getattr(self.input, "goto", None)):
            for part in missing_parts(self.graph, self.saver, self.graph.get_state(config, subgraphs=True)):
                self.scope.session.halt(
                    f"thread {self.thread} is waiting at {part}, which the graph no longer has; "
                    "keep it until the thread has passed it"
                )
        return started


async def _nothing() -> Json:
    return {"state": "COMPLETED"}
