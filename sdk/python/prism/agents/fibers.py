"""Fibers, which group steps under a name for stashes, parallel work and clean-up."""

from __future__ import annotations

import json
import sys
from collections.abc import Callable, Iterable, Iterator
from contextlib import ContextDecorator, contextmanager
from contextvars import copy_context
from typing import TYPE_CHECKING, Any, Generic, TypeVar, overload

from .._dual import Async, Operation, T, block, call_user, is_async
from .._json import dumps, restore, restore_recorded, store
from .attribute_records import split_record
from .cleanups import shielded
from .closures import caller_variables
from .losers import cancel_before_stash
from .scope import Scope, current, labelled
from .session import Json
from .signature import Signature
from .waits import Call, interrupt, perform

if TYPE_CHECKING:
    from .actions import Pending

Item = TypeVar("Item")


class Fiber(Generic[T]):
    """A group of steps. In an actor's turn, its stash also keeps the block's changes to attributes."""

    def __init__(self, scope: Scope, initial: T, hint: Any) -> None:
        self._scope, self._hint = scope, hint
        self._stashes = scope.session.started["stashes"]
        self._state, record = initial, None
        if saved := self._stashes.get(scope.path):
            scope.stash = saved["number"]
            state, record = split_record({"name": scope.path, "result": saved["state"]})
            self._state = restore_recorded(hint, json.loads(dumps(state)))
        self._edits = scope.session.attribute_edits
        if self._edits:
            self._edits.open_fiber(scope, record, caller_variables(sys._getframe(), self._edits.actor))
        self.stash = Operation(self._stash)
        self.cancel = Operation(self._cancel)

    @property
    def state(self) -> T:
        """The last stash, or else the initial state."""
        if self._edits:
            self._edits.note_read(self._scope.path, self._state)
        return self._state

    @state.setter
    def state(self, value: T) -> None:
        self._state = value

    async def _cancel(self) -> None:
        """Cancel the fiber's open and future steps, except cleanup steps. They raise `StepCancelled`."""
        caller, session, path = current(), self._scope.session, self._scope.path
        session.require_replay("cancelling a fiber")
        session.cancellations.names.add(path)
        session.receivers.remove_fiber(path)
        interrupt(session, path, fiber=True)
        await perform(caller, Call("other", (), lambda: session.call("cancel_steps", {"fiber": path})))

    async def _stash(self, state: T, *, keep: Iterable[Pending[Any]] = ()) -> None:
        """Save `state` and the directory, and drop the fiber's finished steps except `keep`."""
        current().check_can_save("a stash")
        scope = self._scope
        try:
            text = dumps(store(self._hint, state))
        except TypeError as error:
            raise TypeError(f"cannot stash {scope.path}: {error}; check the `hint` of prism.fiber") from None
        restored = restore(self._hint, json.loads(text))
        stored, edits = json.loads(text), self._edits
        fields, edits_stored = edits.stash(scope, stored, len(text)) if edits else ({"state": stored}, None)
        fields["keep"] = [*fields.get("keep", ()), *(step.name for step in keep)]

        def committed() -> None:
            self._state = restored
            # The retry of an enclosing step enters this fiber again in the same process.
            self._stashes[scope.path] = {"number": scope.stash, "state": stored}
            if edits_stored:
                edits_stored()

        await self._commit(fields, committed)

    async def _commit(self, fields: Json, committed: Callable[[], None]) -> None:
        await commit_stash(self._scope, fields, committed)


async def commit_stash(scope: Scope, fields: Json, committed: Callable[[], None] = lambda: None) -> None:
    """Send a fiber's next stash. `committed` runs before any other task can see its effects."""
    body = {"fiber": scope.path, "number": scope.stash + 1, **fields}
    if scope.is_ordered():
        cancel_before_stash(scope.session, scope.prefix, body)

    async def commit() -> Json:
        reply, stashes = await scope.session.call("stash", body), scope.session.started["stashes"]
        scope.advance()
        for path in list(stashes):
            if path and path.startswith(scope.prefix):
                stashes.pop(path, None)
        committed()
        return reply

    await perform(current(), Call("other", (), commit))


class FiberBlock(ContextDecorator, Generic[T]):
    """Opens a fiber for `with` or `async with`."""

    def __init__(self, name: str, initial: T, hint: Any, skippable: bool) -> None:
        self._name, self._initial, self._hint, self._skippable = name, initial, hint, skippable

    def _recreate_cm(self) -> FiberBlock[T]:
        return FiberBlock(self._name, self._initial, self._hint, self._skippable)

    def __enter__(self) -> Fiber[T]:
        parent = current()
        self._scope = parent.child(parent.claim(self._name))
        self._scope.skippable |= self._skippable
        opened = Fiber(self._scope, self._initial, self._hint)
        self._scope.__enter__()
        return opened

    def __exit__(self, error: object, *_: object) -> None:
        self._scope.__exit__()
        if edits := self._scope.session.attribute_edits:
            edits.close_fiber(self._scope, has_failed=error is not None)

    async def __aenter__(self) -> Fiber[T]:
        return self.__enter__()

    async def __aexit__(self, error: object, *_: object) -> None:
        from .work import sleep

        self.__exit__(error)
        # A stash drops the steps that would make a replay of the block end at the same point.
        if self._scope.stash and error is None:
            with current().child(current().claim(f"{self._name}.end")) as scope:
                scope.skippable |= self._skippable
                await sleep.aio(0)


@overload
def fiber(name: str, *, hint: Any = None, skippable: bool = False) -> FiberBlock[Any]: ...
@overload
def fiber(name: str, initial: T, *, hint: Any = None, skippable: bool = False) -> FiberBlock[T]: ...
def fiber(name: str, initial: Any = None, *, hint: Any = None, skippable: bool = False) -> FiberBlock[Any]:
    """Put the steps of a `with` block under `name`.

    A block that stashes must continue from `state`, because its earlier steps would run again.
    The state is rebuilt as `hint`, by default the type of `initial`. With `skippable`, a replay need
    not repeat the calls, because the program keeps its own progress.

    In a task that races with others, use `async with`. It records when a block that stashed has ended.
    """
    return FiberBlock(name, initial, state_hint(initial, hint), skippable)


def state_hint(initial: object, hint: Any) -> Any:
    """Return the type that a fiber's state is rebuilt as."""
    if hint is not None:
        return hint
    return Any if initial is None or type(initial) is int else type(initial)


@contextmanager
def cleanup(name: str = "cleanup") -> Iterator[None]:
    """Open a fiber whose steps may run after a cancellation, for the agent's `grace` period."""
    with current().shared_child(name) as scope, shielded(scope.session):
        scope.cleanup = True
        yield


@overload
def parallel(  # type: ignore[overload-overlap]
    function: Callable[[Item], Async[T]], items: Iterable[Item], *, limit: int = 16
) -> Async[list[T]]: ...
@overload
def parallel(function: Callable[[Item], T], items: Iterable[Item], *, limit: int = 16) -> list[T]: ...
def parallel(function: Callable[[Item], Any], items: Iterable[Item], *, limit: int = 16) -> Any:
    """Call `function` on up to `limit` items at a time, each in a fiber named after the item.

    Plain functions run in threads. For an async function, await the result. All calls run to their
    end before the first error in item order is raised, so that a replay raises the same one.
    """
    if limit < 1:
        raise ValueError(f"limit must be at least 1, got {limit}")
    parent, label = current(), Signature(function).name
    branches = [(parent.claim(labelled(label, parent.identify(label, item))), item) for item in items]

    async def run(path: str, item: Item) -> Any:
        with parent.child(path) as scope:
            scope.joined = True
            return await call_user(lambda: function(item))

    return (_in_tasks if is_async(function) else _in_threads)(run, branches, limit)


def _in_threads(run: Callable[..., Async[Any]], branches: list[Any], limit: int) -> list[Any]:
    from concurrent.futures import ThreadPoolExecutor

    with ThreadPoolExecutor(limit) as pool:
        futures = [pool.submit(copy_context().run, block, run(*branch)) for branch in branches]
    return [future.result() for future in futures]


async def _in_tasks(run: Callable[..., Async[Any]], branches: list[Any], limit: int) -> list[Any]:
    import asyncio

    slots = asyncio.Semaphore(limit)

    async def limited(branch: Any) -> Any:
        async with slots:
            return await run(*branch)

    tasks = [asyncio.create_task(limited(branch)) for branch in branches]
    await asyncio.gather(*tasks, return_exceptions=True)
    return [task.result() for task in tasks]
