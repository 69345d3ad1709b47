"""Everything that depends on the internals of `concurrent.futures`. The hooks do nothing outside an agent."""

from __future__ import annotations

import functools
from collections.abc import Callable, Iterator
from concurrent.futures import Future, ThreadPoolExecutor, _base
from typing import Any

from .branches import PoolBranch
from .scope import known_scope


class _FutureSet(set[Any]):
    """`as_completed` takes the futures that have already finished from the end of such a set."""

    def __iter__(self) -> Iterator[Any]:
        return iter(sorted(super().__iter__(), key=_finished, reverse=True))


def _finished(future: object) -> int:
    branch: PoolBranch | None = getattr(future, "prism_branch", None)
    return branch.finished if branch else 0


@functools.cache
def install() -> None:
    """Hook the class, because the program or a framework may create the pool."""
    native_submit = ThreadPoolExecutor.submit

    def submit(pool: ThreadPoolExecutor, function: Callable[..., Any], /, *args: Any, **kwargs: Any) -> Any:
        scope = known_scope()
        # A pool of interpreters pickles its functions.
        if not scope or type(pool).__module__ == "concurrent.futures.interpreter":
            return native_submit(pool, function, *args, **kwargs)
        branch = PoolBranch(has_scope=scope.enters_pools, is_in_root=not scope.path)
        work: Callable[[], Any] = functools.partial(function, *args, **kwargs)
        if branch.has_scope:
            work = functools.partial(scope.run, work)

        def done(_: Future[Any]) -> None:
            if branch.after_result:
                branch.after_result(branch)

        future = native_submit(pool, branch.run, work)
        vars(future)["prism_branch"] = branch
        future.add_done_callback(done)
        return future

    ThreadPoolExecutor.submit = submit  # type: ignore[method-assign,assignment]
    vars(_base)["set"] = lambda items=(): _FutureSet(items) if known_scope() else set(items)
