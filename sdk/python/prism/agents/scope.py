"""Names steps so that a replay finds them in whatever order parallel work runs.

A name is `FIBER/LABEL:DIGEST@STASH#REPEAT`. The digest covers the arguments. Only identical calls
are numbered, so they must not race: they come from one thread or task, or from several in sequence.
Journals outlive SDK versions, so this format must not change.
"""

from __future__ import annotations

import io
import os
import sys
import threading
from collections.abc import Callable
from contextvars import ContextVar, Token
from functools import lru_cache
from typing import TYPE_CHECKING, NamedTuple

from .._dual import T, block
from .._json import digest
from ..errors import UsageError
from .branches import Position, pool_branch, position, running_loop
from .replay_output import ReplayOutput
from .session import Json, Session

if TYPE_CHECKING:
    from .attempt import Attempt
    from .memo import StepMemo
    from .turns import Turn

_ESCAPES = {code: f"%{code:02X}" for code in (*b"%/@#", *range(32), *range(127, 160))}
_LABEL_BYTES_MAX = 80
_NO_ARGUMENTS = digest({})
_CURRENT: ContextVar[Scope | None] = ContextVar("prism_scope", default=None)
_naming = threading.Lock()
_connecting = threading.Lock()
_hosted: Scope | None = None

# Frameworks that skip finished work on recovery add a function that selects a scope for each task.
RESOLVERS: list[Callable[[Scope], Scope]] = []
# The packages that define agents or steps. Their timers are recorded even if they are installed.
PROGRAM_PACKAGES = {"__main__"}


class _Repeats(NamedTuple):
    """The number of identical calls, and the origin of the latest."""

    number: int
    caller: object
    position: Position | None = None


class Scope:
    """A prefix of step names: the root, a fiber or the inside of a step. `with` makes it current."""

    _token: Token[Scope | None]

    def __init__(self, session: Session, path: str = "") -> None:
        self.session, self.path = session, path
        self.cleanup = False
        self.skippable = False
        # Options that an adapter gives to the program's local steps.
        self.step_defaults: Json = {}
        # Whether the thread belongs to `prism.parallel`, whose results do not depend on timing.
        self.joined = False
        # Whether functions that are submitted to a thread pool run in this scope, instead of the root.
        self.enters_pools = False
        self.attempt: Attempt | None = None
        self.turn: Turn | None = None
        # The outcomes that an adapter keeps beyond a stash.
        self.memo: StepMemo | None = None
        self.writer: str | None = None
        # The read-only method that runs in this scope.
        self.query: str | None = None
        # The number of the last stash that Prism has, and the count that includes those that kept steps.
        self.stash = self.generation = 0
        self.tasks = 0
        self._calls: dict[tuple[str, str], _Repeats] = {}
        self._shared: dict[str, Scope] = {}

    def __enter__(self) -> Scope:
        self._token = _CURRENT.set(self)
        return self

    def __exit__(self, *_: object) -> None:
        _CURRENT.reset(self._token)

    def run(self, function: Callable[[], T]) -> T:
        """Call a function in this scope, which another thread may have entered."""
        token = _CURRENT.set(self)
        try:
            return function()
        finally:
            _CURRENT.reset(token)

    def child(self, path: str) -> Scope:
        """Return the scope below a name that `claim` or `qualify` returned."""
        child = Scope(self.session, path)
        child.cleanup, child.attempt, child.writer = self.cleanup, self.attempt, self.writer
        child.skippable, child.joined = self.skippable, self.joined
        child.step_defaults, child.turn, child.enters_pools = self.step_defaults, self.turn, self.enters_pools
        return child

    @property
    def prefix(self) -> str:
        """The start of the names in this scope."""
        return f"{self.path}/" if self.path else ""

    def is_ordered(self) -> bool:
        """Return whether code in this scope must take the same decisions in a replay."""
        return self.session.replays and not (self.attempt or self.query or self.session.ended)

    def qualify(self, label: str) -> str:
        """Return a full name. The generation keeps it apart from the steps that survived a stash."""
        name = segment(label)
        if self.generation:
            name = f"{name}@{self.generation}"
        return self.prefix + name

    def claim(self, label: str, inputs: str = "", *, ordered: bool = False) -> str:
        """Name the next call. With `ordered`, the caller ensures that identical calls are sequential."""
        caller, here = (None, None) if ordered else (_caller(), _position())
        with _naming:
            count, last_caller, last = self._calls.get((label, inputs), (0, caller, None))
            name = self.qualify(label) + (f"#{count + 1}" if count else "")
            if last_caller is not caller and not (
                last and here and last.precedes(here.branch, is_recorded=name in self.session.history.paths)
            ):
                raise ambiguous(label)
            self._calls[label, inputs] = _Repeats(count + 1, caller, here)
        return name

    def shared_child(self, label: str) -> Scope:
        """Open a fiber that parallel callers share. Each caller numbers its own repeats."""
        caller = _caller()
        with _naming:
            is_first = self._calls.get((label, ""), (0, caller))[1] is caller
            key = label, "" if is_first else str(id(caller))
            count = self._calls.get(key, (0,))[0]
            self._calls[key] = _Repeats(count + 1, caller)
            child = self.child(self.qualify(label) + (f"#{count + 1}" if count else ""))
            first = self._shared.setdefault(child.path, child)
            child._calls, child._shared = first._calls, first._shared
        return child

    def identify(self, label: str, inputs: object) -> str:
        """Return the digest for a call's name."""
        hashed = _NO_ARGUMENTS if type(inputs) is dict and not inputs else digest(inputs)
        return self.session.history.digests.select(
            label, hashed, inputs, lambda other: self.qualify(labelled(label, other))
        )

    def request(self, label: str, inputs: object, name: str | None = None, *, ordered: bool = False) -> Json:
        """Return the fields that identify a step. Prism parks the agent if a `name` gets other inputs."""
        hashed = digest(inputs) if name else self.identify(label, inputs)
        name = self.claim(name or labelled(label, hashed), hashed, ordered=ordered)
        request = {"name": name, "input": hashed, "stash": self.stash, "cleanup": self.cleanup}
        if self.skippable and self.session.replays:
            request["skippable"] = True
        return request

    def recorded_at(self, label: str, inputs: object, name: str | None) -> float | None:
        """Return the position in the journal of the step that `request` would name next."""
        hashed = digest(inputs)
        label = name or labelled(label, hashed)
        count = self._calls.get((label, hashed), (0,))[0]
        step, history = self.qualify(label) + (f"#{count + 1}" if count else ""), self.session.history
        if step in history.open:
            return float(history.last + 1 + history.open[step]["started"])
        return history.sequences.get(step)

    def advance(self) -> None:
        """Give the calls after a stash new names."""
        self.generation += 1
        self.forget_calls()
        self.session.forget(self.prefix)

    def forget_calls(self) -> None:
        """Number repeated calls from the start."""
        self.tasks = 0
        self._calls.clear()
        self._shared.clear()

    def claimed(self) -> set[str]:
        """Return the names that `claim` has given out since the last stash."""
        counts = [(self.qualify(label), repeats.number) for (label, _), repeats in self._calls.items()]
        return {name if n == 1 else f"{name}#{n}" for name, count in counts for n in range(1, count + 1)}

    def check_can_save(self, operation: str) -> None:
        """Refuse an operation that would wait forever for the step that contains it."""
        if self.writer:
            raise UsageError(f"{operation} cannot save the directory inside step {self.writer}; move it out")


@lru_cache(maxsize=256)
def segment(label: str) -> str:
    """Escape and shorten a label for use in a name."""
    name = label.translate(_ESCAPES)
    return name if 0 < len(name.encode()) <= _LABEL_BYTES_MAX else labelled(name[:16], digest(label))


def labelled(label: str, hashed: str) -> str:
    """Join a label and the start of a digest."""
    return f"{label}:{hashed[:12]}"


def ambiguous(label: str) -> UsageError:
    """Return the error for identical calls whose order a replay could change."""
    return UsageError(
        f"parallel tasks or threads make the same call {label}, so a replay could swap their results; "
        "use prism.parallel, or give each its own `with prism.fiber(NAME)`"
    )


def _caller() -> object:
    if running_loop():
        return sys.modules["asyncio"].current_task()
    if (work := pool_branch()) and work.has_scope:
        return work
    thread = threading.current_thread()
    # A pool reuses its threads for unrelated work, so such a thread proves no order.
    return thread if _CURRENT.get() or thread is threading.main_thread() else object()


def _position() -> Position | None:
    # Such a call has left its fiber for the root, where a restart after a stash would renumber it.
    is_astray = (work := pool_branch()) and not (work.is_in_root or _CURRENT.get())
    return None if is_astray else position()


def hosted_root(methods: Json | None = None) -> Scope:
    """Return the root scope of the agent that Prism started this process for."""
    global _hosted
    with _connecting:
        if _hosted is None or methods:
            root = _hosted or Scope(Session.hosted())
            block(root.session.start(methods))
            if _hosted is None:
                _prepare_output(root.session)
            _hosted = root
        return _hosted


def _prepare_output(session: Session) -> None:
    if isinstance(sys.stdout, io.TextIOWrapper) and not sys.stdout.closed:
        # Prism stops a waiting process with a signal, which would lose buffered output.
        sys.stdout.reconfigure(line_buffering=True)
    session.output = ReplayOutput.install(session.history, session.started["stashes"])


def thread_root(thread: threading.Thread) -> Scope | None:
    """Return the root scope of the agent that a thread belongs to. Only `prism.testing` sets it."""
    return getattr(thread, "prism_root", None)


def is_entered() -> bool:
    """Return whether the calling code runs inside a scope."""
    return _CURRENT.get() is not None


def in_agent() -> bool:
    """Return whether the calling code belongs to an agent, which may not have connected yet."""
    return is_entered() or bool(os.environ.get("PRISM_AGENT_SOCKET"))


def known_scope() -> Scope | None:
    """Return the scope of the calling code if it belongs to a connected agent."""
    return _CURRENT.get() or thread_root(threading.current_thread()) or _hosted


def ordered_session() -> Session | None:
    """Return the session if the calling code belongs to a connected agent, and runs outside its steps."""
    scope = known_scope()
    return scope.session if scope and scope.is_ordered() else None


def is_cleanup() -> bool:
    """Return whether the calling code runs inside `prism.cleanup`."""
    scope = _CURRENT.get()
    return scope is not None and scope.cleanup


def reading_scope() -> Scope:
    """Return the scope of the calling code, which may be a read-only method."""
    return _CURRENT.get() or thread_root(threading.current_thread()) or _hosted or hosted_root()


def current() -> Scope:
    """Return the scope of the calling code, for an operation with effects."""
    scope = reading_scope()
    if scope.query:
        raise UsageError(f"{scope.query} is read-only and cannot use steps or actions; use an ordinary call")
    return resolved(scope)


def resolved(scope: Scope) -> Scope:
    """Return the scope that a framework selects for the calling code."""
    for resolve in RESOLVERS:
        scope = resolve(scope)
    return scope
