"""Adds a stash to a loop that has run without one."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from .._dual import T
from ..errors import UsageError
from .fibers import Fiber, state_hint
from .history import ancestors
from .scope import Scope, current
from .session import Json


class RootFiber(Fiber[T]):
    """The fiber of the steps that are in no other."""

    def __init__(self, scope: Scope, initial: T, hint: Any) -> None:
        earlier, session = scope.claimed(), scope.session
        if stashed := next((path for path in session.started["stashes"] if _is_below(path, earlier)), None):
            raise UsageError(f"a root stash would drop the stash of {stashed}; call root_fiber before it")
        # These steps come before the state, so each start requests them again.
        self._kept = sorted(earlier.union(n for n in session.history.sequences if _is_below(n, earlier)))
        super().__init__(scope, initial, hint)
        if scope.stash:
            scope.forget_calls()

    async def _commit(self, fields: Json, committed: Callable[[], None]) -> None:
        history = self._scope.session.history
        is_at_end = not history.replaying and history.reached.issuperset(history.expected[-1:])
        if is_at_end or not history.is_ahead():
            await super()._commit({**fields, "keep": [*fields["keep"], *self._kept]}, committed)


def _is_below(name: str, roots: set[str]) -> bool:
    return name in roots or not roots.isdisjoint(ancestors(name))


def root_fiber(initial: T, *, hint: Any = None) -> Fiber[T]:
    """Return a fiber for the rest of the program that, unlike `fiber`, renames no recorded step.

    Call it once, just before a loop, and continue from its `state`. Its `stash` does nothing while old
    iterations are being replayed, and then drops them all. Steps before this call stay recorded.
    """
    scope = current()
    scope.session.require_replay("root_fiber")
    if scope.path:
        raise UsageError(f"root_fiber cannot be used inside {scope.path}; stash that fiber instead")
    return RootFiber(scope, initial, state_hint(initial, hint))
