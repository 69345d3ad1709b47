"""Finds the recorded run that a run with an edited prompt stands for."""

from __future__ import annotations

import functools
import re
from dataclasses import dataclass, field

from ..agents.history import History, ancestors
from ..errors import UsageError

_RUN_NAME = re.compile(r"(.*):[0-9a-f]{12}(@\d+)?(#\d+)?")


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
        for position, name in enumerate([*history.sequences, *history.open]):
            for path in ancestors(name):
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
        return run.path

    def _due(self, series: _Series) -> _Run | None:
        """Return the next run, unless it overlapped another, which only their prompts tell apart."""
        for run in series.runs[series.next : series.next + 1]:
            later = series.runs[run.index + 1 : run.index + 2]
            alone = series.end < run.first and all(run.last < other.first for other in later)
            if alone and (run.after is None or run.after in self._history.reached):
                return run
        return None


recorded_runs = functools.lru_cache(64)(RecordedRuns)
