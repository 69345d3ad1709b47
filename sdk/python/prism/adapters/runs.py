"""Finds the recorded run that a run with an edited prompt stands for."""

from __future__ import annotations

import functools
import re
from dataclasses import dataclass, field

from ..agents.history import History, ancestors
from ..agents.session import Json
from ..errors import UsageError

_RUN_NAME = re.compile(r"(.*):[0-9a-f]{12}(@\d+)?(#\d+)?")
_WAITS = ("receive:", "approval:", "sleep:")
_FOLLOWERS_MAX = 20
_STABLE_PROMPTS = "compute changing values, such as the time, in a @prism.step"


class PromptChanged(ValueError):
    """Fails a turn whose replay got the answer to another prompt."""


@dataclass
class _Run:
    path: str
    first: int
    last: int
    # The step of the enclosing fiber that a replay reaches just before this run.
    after: str | None
    index: int


@dataclass
class _Series:
    """The runs of one agent in one fiber."""

    runs: list[_Run] = field(default_factory=list)
    next: int = 0
    # The last step of the runs that have been replayed.
    end: int = -1


def _series_of(path: str) -> tuple[str, ...] | None:
    match = _RUN_NAME.fullmatch(path)
    return match.groups()[:2] if match else None


class RecordedRuns:
    """The fibers in a journal that are named after a digest."""

    def __init__(self, history: History) -> None:
        self._history = history
        self._runs: dict[str, _Run] = {}
        self._series: dict[object, _Series] = {}
        self._adopted: set[str] = set()
        expected, latest = set(history.expected), dict[str, str]()
        self._names = [*history.sequences, *history.open]
        self._required = expected.union(history.open)
        self._fiber_starts: dict[str, int] = {}
        # Runs whose place an added run may have taken, with the steps that followed them.
        self._unconfirmed: dict[str, list[str]] = {}
        for position, name in enumerate(self._names):
            for path in ancestors(name):
                self._fiber_starts.setdefault(path, position)
                if path in self._runs:
                    self._runs[path].last = position
                elif key := _series_of(path):
                    runs = self._series.setdefault(key, _Series()).runs
                    runs.append(
                        _Run(path, position, position, latest.get(path.rpartition("/")[0]), len(runs))
                    )
                    self._runs[path] = runs[-1]
            if name in expected:
                latest.update(dict.fromkeys([*ancestors(name), ""], name))

    def __contains__(self, path: str) -> bool:
        return path in self._runs

    def select(self, path: str) -> str:
        """Return the fiber for the run named `path`: its own, or that of the run recorded at this point."""
        if path in self._adopted:
            raise UsageError(
                f"an added run took the place of the recorded run {path}; "
                "put the added run under `if prism.patched(NAME)`"
            )
        series = self._series.get(_series_of(path))
        if not series or not (run := self._runs.get(path) or self._due(series)):
            return path
        series.next, series.end = max(series.next, run.index + 1), max(series.end, run.last)
        if run.path != path:
            self._adopted.add(run.path)
            self._unconfirmed[run.path] = self._followers(run)
        return run.path

    def guard(self, call: str, request: Json) -> str | None:
        """Refuse new work until the replay shows that a prompt was edited, and no run was added."""
        if not self._unconfirmed or call not in ("step", "stash"):
            return None
        name = request["name"] if call == "step" else "a stash"
        is_pin = name.rpartition("/")[2].startswith("pin.")
        is_marker = request.get("patch") or (request.get("skippable") and (is_pin or "sleep" in request))
        if is_marker or name in self._history:
            return None
        place = name if call == "step" else f"{request.get('fiber')}/"
        fibers = {path for path in ancestors(place) if path in self._fiber_starts or path in self._history}
        for path, followers in list(self._unconfirmed.items()):
            known = [step for step in followers if self._adopted.isdisjoint(ancestors(step))]
            if known and known[-1] in self._history.reached:
                self._unconfirmed.pop(path, None)
            # The run itself and other recorded fibers may continue.
            elif fibers.issubset(ancestors(path)):
                return (
                    f"the prompt of the run {path} differs from the recorded one, so {name} could use "
                    "the answer to another prompt. An actor continues with its next message after "
                    f"`prismctl agent resume NAME --skip-turn`. To keep prompts the same, {_STABLE_PROMPTS}. "
                    "If an upgrade made the change, "
                    "put added runs and steps under `if prism.patched(NAME)`, "
                    "or write an edited prompt as `prism.pin(NAME, new, before=old)`"
                )
        return None

    def end_turn(self, kept: bool) -> None:
        """Fail an `on_message` turn that `guard` would halt. Its rollback discards the doubtful answer."""
        if kept and self.guard("stash", {"fiber": ""}):
            raise PromptChanged(
                f"after a restart, the prompt of the run {next(iter(self._unconfirmed))} differs from "
                f"the recorded one; {_STABLE_PROMPTS}"
            )
        self._unconfirmed.clear()

    def _followers(self, run: _Run) -> list[str]:
        """Return the steps after a run up to the next wait, except those of parallel work."""
        followers, own = [], set(ancestors(run.path))
        for position in range(run.last + 1, len(self._names)):
            name = self._names[position]
            label = name.rpartition("/")[2]
            if name not in self._required or name in self._history.reached:
                continue
            if all(path in own or self._fiber_starts[path] > run.last for path in ancestors(name)):
                if any(path in self._history for path in ancestors(name)):
                    continue
                followers.append(name)
                in_run = any(path in self._runs for path in set(ancestors(name)) - own)
                if not in_run and (label.startswith(_WAITS) or len(followers) >= _FOLLOWERS_MAX):
                    break
        return followers

    def _due(self, series: _Series) -> _Run | None:
        """Return the next run, unless it overlapped another, which only their prompts tell apart."""
        for run in series.runs[series.next : series.next + 1]:
            later = series.runs[run.index + 1 : run.index + 2]
            alone = series.end < run.first and all(run.last < other.first for other in later)
            if alone and (run.after is None or run.after in self._history.reached):
                return run
        return None


recorded_runs = functools.lru_cache(64)(RecordedRuns)
