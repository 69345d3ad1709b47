"""The records of the simulated cluster. They follow those of `crates/core/agents`. Times are in ms."""

from __future__ import annotations

import re
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any, NamedTuple, Optional

from ..agents.history import ancestors
from ..agents.policy import seconds
from ..agents.session import FINISHED, Json
from ..errors import ApiError

if TYPE_CHECKING:
    from .cluster import Cluster
    from .replay import Replay

Rank = tuple[int, int]
LOCAL_KINDS = ("local", "command")
_NAME_BYTES_MAX = 256
_STEPS_MAX = 10_000


def millis(duration: str | float) -> int:
    """Convert a duration of the API."""
    if isinstance(duration, str) and not re.fullmatch(r"(\s*\d+(\.\d+)?(ms|[smhd]|))+", duration):
        raise ApiError("invalid", f"invalid duration {duration!r}; use text such as `30s` or `5m`")
    return round(seconds(duration) * 1000)


def check_name(noun: str, name: str | None) -> None:
    """Refuse a name that a server would refuse."""
    if name is not None and (
        not 1 <= len(name.encode()) <= _NAME_BYTES_MAX or re.search(r"[\x00-\x1f\x7f-\x9f]", name)
    ):
        rule = f"use 1 to {_NAME_BYTES_MAX} bytes without control characters"
        raise ApiError("invalid", f"invalid {noun} {name[:60]!r}: {rule}")


def label_of(name: str) -> str:
    """Return the last segment of a step's name without `:DIGEST`, `@STASH` and `#REPEAT`."""
    return re.sub(r"(:[0-9a-f]{8,})?(@\d+)?(#\d+)?$", "", name.rpartition("/")[2])


def shape_of(name: str) -> str:
    """Return the labels of all segments of a step's name."""
    return "/".join(map(label_of, name.split("/")))


def failure(code: str, message: str) -> Json:
    """Return the outcome of a failed step or call."""
    return {"error": {"code": code, "message": message}}


@dataclass(eq=False)
class Message:
    id: int
    sender: str | None
    subject: str | None
    body: Any
    call: str | None

    def view(self) -> Json:
        """Return the result of the `receive` that takes the message."""
        fields = {"id": str(self.id), "from": self.sender, "subject": self.subject, "body": self.body}
        return {**fields, "call": self.call} if self.call else fields


@dataclass(eq=False)
class Step:
    name: str
    kind: str
    effect_key: str
    stash: int
    started: int
    # The agent's sequence number and program version when the step began.
    begun_after: int
    epoch: int
    request: Json
    # The input and action. `None` accepts any.
    input: object = None
    state: str = "RUNNING"
    attempt: int = 0
    used_attempts: int = 0
    result: Any = None
    error: Json | None = None
    finished: int | None = None
    sequence: int | None = None
    due: int | None = None
    skippable: bool = False
    # Whether the program has yet to read the outcome.
    undelivered: bool = False
    # The reason for which the step needs an operator's decision.
    blocked: str | None = None
    # The place in the order that decides waits, if it is not the sequence.
    special_rank: Rank | None = None
    # A `receive`: its message, its place in the queue, its timeout and the latest wait that it lost.
    message: Message | None = None
    order: int = 0
    deadline: int | None = None
    lost_to: Rank = (0, 0)
    set_aside: bool = False

    @property
    def action(self) -> Json:
        """The fields of the step's action."""
        return self.request.get(self.kind) or {}

    @property
    def cleanup(self) -> bool:
        return bool(self.request.get("cleanup"))

    @property
    def is_final(self) -> bool:
        return self.state in FINISHED and not self.blocked

    @property
    def has_outcome(self) -> bool:
        """Whether a replay returns the recorded outcome."""
        return self.is_final and (self.state != "CANCELLED" or self.withdrawn)

    @property
    def withdrawn(self) -> bool:
        """Whether the program cancelled the step."""
        return self.state == "CANCELLED" and (self.error or {}).get("code") == "step_cancelled"

    @property
    def rank(self) -> Rank:
        return self.special_rank or (self.sequence or 0, self.sequence or 0)

    def view(self) -> Json:
        """Return the step as the program API does."""
        names = ("name", "kind", "state", "attempt", "effect_key", "error", "started", "finished", "sequence")
        fields = {name: value for name in names if (value := getattr(self, name)) is not None}
        return {**fields, "result": self.result} if self.state == "COMPLETED" else fields


@dataclass(eq=False)
class Call:
    """A call that waits for its reply. `caller` is absent if the test made it."""

    callee: AgentRecord
    message: Message
    caller: tuple[AgentRecord, Step] | None
    due: int
    outcome: Json | None = None


class TurnInfo(NamedTuple):
    """A finished turn. `steps` has the labels of its steps."""

    number: int
    state: str
    body: Any
    result: Any
    error: Optional[str]
    steps: list[str]


@dataclass
class Timer:
    every: int
    due: int
    message: Message | None = None


@dataclass(eq=False)
class AgentRecord:
    cluster: Cluster
    name: str
    input: Any
    parent: AgentRecord | None = None
    # The `spawn` action that created the agent.
    origin: Json = field(default_factory=dict)
    # ACTIVE, PARKED, CANCELLING, COMPLETED, FAILED or CANCELLED.
    phase: str = "ACTIVE"
    reason: str | None = None
    error: str | None = None
    result: Any = None
    # Whether the agent was cancelled after it failed.
    abandoned: bool = False
    # What ended the latest process.
    exception: BaseException | None = None
    cleanup_due: int | None = None
    fence: int = 0
    epoch: int = 1
    sequence: int = 0
    progressed: bool = False
    failed_starts: int = 0
    # Whether the process must be replaced.
    must_restart: bool = False
    replay: Replay | None = None
    # The step that an upgrade added to an old turn, if it parked the agent.
    added_step: str | None = None
    # The results of the added steps that an operator has skipped, by their shapes.
    skipped: Json = field(default_factory=dict)
    steps: dict[str, Step] = field(default_factory=dict)
    steps_max: int = _STEPS_MAX
    # The steps that are unfinished or may become so again, and some that have finished.
    active: dict[Step, None] = field(default_factory=dict)
    stashes: dict[str, Json] = field(default_factory=dict)
    # The unfinished work outside Prism, by key.
    outside_work: dict[str, Json] = field(default_factory=dict)
    # The `receive` whose message starts the next turn, and the finished turns.
    turn_receive: str | None = None
    turns: list[TurnInfo] = field(default_factory=list)
    # A fork continues the numbers of its original's turns.
    is_fork: bool = False
    turns_before: int = 0
    mailbox: list[Message] = field(default_factory=list)
    methods: Json = field(default_factory=dict)
    queries: list[str] = field(default_factory=list)
    topics: set[str] = field(default_factory=set)
    timers: dict[str, Timer] = field(default_factory=dict)
    # The attempt and text of each step's stream, oldest first.
    streams: dict[str, tuple[int, bytearray]] = field(default_factory=dict)
    usage: dict[str, float] = field(default_factory=lambda: {"tokens": 0, "cost": 0})

    @property
    def last_turn(self) -> int:
        return self.turns_before + len(self.turns)

    @property
    def is_finished(self) -> bool:
        return self.phase in FINISHED

    @property
    def is_resumable(self) -> bool:
        return self.phase == "PARKED" or (self.phase == "FAILED" and not self.abandoned)

    @property
    def takes_mail(self) -> bool:
        return self.is_resumable or not self.is_finished

    @property
    def is_ending(self) -> bool:
        return self.phase not in ("ACTIVE", "PARKED")

    @property
    def is_paused(self) -> bool:
        parent = self.parent
        return not self.is_ending and parent is not None and (parent.phase == "FAILED" or parent.is_paused)

    @property
    def needs_run(self) -> bool:
        return self.phase in ("ACTIVE", "CANCELLING") and not self.is_paused

    def next_sequence(self) -> int:
        self.sequence += 1
        return self.sequence

    def stash_number(self, fiber: str) -> int:
        return int(self.stashes.get(fiber, {}).get("number", 0))

    def in_state(self, *states: str) -> list[Step]:
        """Return the steps in these unfinished states."""
        self.active = {step: None for step in self.active if step.undelivered or step.state not in FINISHED}
        return [step for step in self.active if step.state in states]

    def writer(self) -> Step | None:
        """Return the running step that declared writes."""
        return next((step for step in self.in_state("RUNNING") if step.request.get("writes")), None)

    def is_query(self, message: Message) -> bool:
        return bool(message.call) and message.subject in self.queries

    def is_below_withdrawn(self, name: str) -> bool:
        outer = (self.steps.get(key) for path in ancestors(name) for key in (path, f"{path}/"))
        return any(step and step.withdrawn for step in outer)

    def enclosing_steps(self, name: str) -> list[Step]:
        return [step for path in ancestors(name) if (step := self.steps.get(path)) and step.kind == "local"]

    def conclude(self, step: Step, outcome: Json) -> None:
        """Record a `result` or an `error`."""
        step.result, step.error = outcome.get("result"), outcome.get("error")
        step.state = "FAILED" if step.error else "COMPLETED"
        step.undelivered = step.kind not in LOCAL_KINDS
        step.due = step.special_rank = None
        step.finished, step.sequence = self.cluster.now, self.next_sequence()

    def park(self, reason: str, message: str, step: Step | None = None) -> None:
        """Stop the agent until the test resumes it."""
        if step:
            step.blocked = reason
        if self.phase == "ACTIVE":
            self.phase, self.reason, self.error = "PARKED", reason, message

    def is_shared_cleanup(self, name: str) -> bool:
        """Return whether a cancelled fork has reached cleanup outside turns, which only its original runs."""
        fiber = (self.turn_receive or "").rpartition("/")[0]
        is_in_turns = bool(fiber) and name.startswith(f"{fiber}/")
        return self.is_fork and self.phase == "CANCELLING" and not is_in_turns

    def check_not_cancelled(self, cleanup: bool) -> None:
        if self.is_ending and not cleanup:
            raise ApiError("cancelled", f"agent {self.name} was cancelled; only cleanup steps may run")
