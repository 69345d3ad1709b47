"""Marks the output of a replay, so that the log does not show old lines again.

While a recorded step lies ahead, each line is written with a mark, which Prism's log readers omit, and
is also held. The request for such a step proves that an earlier process got this far, so the held output
is dropped. In every other case it is written again, without the mark.
"""

from __future__ import annotations

import atexit
import io
import os
import stat
import sys
import threading
import time
from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress
from typing import Any, NamedTuple, NoReturn

from .history import History, ancestors, generation_of

# These limits let a replay that hangs or loops show its output.
_HOLD_SECONDS = 5.0
_HELD_CHARS_MAX = 1 << 20
# The SDK's own messages report that something is wrong, so the output around them matters.
_SDK_PREFIX = "prism: "
_MARK = "[prism replay] "


class _HeldText(NamedTuple):
    write: Callable[[str], object]
    text: str
    thread: threading.Thread
    time: float


def steps_ahead(history: History, stashes: dict[str, Any]) -> set[str]:
    """Return the recorded steps that an unchanged program requests again."""

    def precedes_stash(name: str) -> bool:
        parts = name.split("/")
        fibers = (stashes.get("/".join(parts[:depth])) for depth in range(len(parts)))
        return any(it and generation_of(part) < it["number"] for it, part in zip(fibers, parts))

    timers = (name for name in history.sequences if name.rpartition("/")[2].startswith("timer:"))
    others = {*history.open, *timers} - history.cancelled
    return set(history.expected).union(
        name for name in others if not (precedes_stash(name) or any(it in history for it in ancestors(name)))
    )


class ReplayOutput:
    """Filters some streams from its creation until the replay has caught up."""

    def __init__(self, history: History, ahead: set[str], streams: Iterable[Any]) -> None:
        self._history, self._ahead = history, ahead
        self._lock, self._ended = threading.RLock(), False
        self._on_end = threading.Event()
        self._held: list[_HeldText] = []
        # The text after each stream's last newline, which has no marked copy yet.
        self._unfinished: dict[Callable[[str], object], str] = {}
        self._chars = 0
        self._has_watcher = False
        self._streams = list(streams)
        self._undo: list[Callable[[], None]] = []
        for stream in self._streams:
            # The stream itself stays, because logging handlers already refer to it.
            self._replace(stream, "write", self._filtered(stream.write))

    @classmethod
    def install(cls, history: History, stashes: dict[str, Any]) -> ReplayOutput | None:
        """Filter the standard streams of this process, if it has steps to replay."""
        # A command is part of a step, so all of its output is new.
        if "PRISM_EFFECT_KEY" in os.environ or not (ahead := steps_ahead(history, stashes)):
            return None
        streams = set(filter(_is_log, (sys.stdout, sys.stderr, sys.__stdout__, sys.__stderr__)))
        output, exit_now = cls(history, ahead, streams), os._exit

        def end_and_exit(status: int) -> NoReturn:
            try:
                output.end()
            finally:
                exit_now(status)

        output._replace(os, "_exit", end_and_exit)
        atexit.register(output.end)
        os.register_at_fork(after_in_child=output._end_in_child)
        return output

    def note_step(self, name: str) -> None:
        """Note that the program requests a step."""
        # A replay that has given up waiting for a step may be ahead of the earlier process.
        if self._ended or name not in self._history or self._history.patience < 1:
            self.end()
            return
        with self._lock:
            for write in [write for write, text in self._unfinished.items() if text]:
                self._write_marked(write, "\n")
            thread = threading.current_thread()
            is_main = thread is threading.main_thread()
            # Another thread may be further than it was before, unless the main one has waited for its end.
            self._held = [
                it for it in self._held if it.thread is not thread and (it.thread.is_alive() or not is_main)
            ]
            self._chars = sum(len(it.text) for it in self._held)
            self._ahead.discard(name)
            if not self._ahead:
                self.end()

    def note_wait(self, names: Sequence[str]) -> None:
        """Note a wait for steps that have begun. Prism may stop the process during a long one."""
        if names and not self._history.recorded_sequences(names):
            self.release()

    def note_outcome(self, sequence: int | None) -> None:
        """Note that the program gets an outcome. No earlier process has seen a new one."""
        if sequence and sequence > self._history.last:
            self.end()

    def release(self) -> None:
        """Write the held output."""
        with self._lock:
            held, self._held, self._chars = self._held, [], 0
            self._unfinished.clear()
            for item in held:
                with suppress(OSError, ValueError):  # The program may have closed the stream.
                    item.write(item.text)
            for stream in self._streams if held else ():
                with suppress(OSError, ValueError):
                    stream.flush()

    def end(self) -> None:
        """Write the held output, and all that follows."""
        if self._ended:
            return
        with self._lock:
            self.release()
            self._ended = True
            self._on_end.set()
            while self._undo:
                self._undo.pop()()

    def _end_in_child(self) -> None:
        self._lock, self._held, self._on_end = threading.RLock(), [], threading.Event()
        self.end()

    def _replace(self, owner: Any, name: str, replacement: object) -> None:
        original = getattr(owner, name)

        def undo() -> None:
            if getattr(owner, name) is replacement:
                setattr(owner, name, original)

        setattr(owner, name, replacement)
        self._undo.append(undo)

    def _filtered(self, write: Callable[[str], int]) -> Callable[[str], int]:
        def filtered(text: str) -> int:
            with self._lock:
                # Some libraries write bytes to learn whether a stream is binary.
                if self._ended or not isinstance(text, str):
                    return write(text)
                self._held.append(_HeldText(write, text, threading.current_thread(), time.monotonic()))
                self._chars += len(text)
                if text.startswith(_SDK_PREFIX):
                    self.end()
                elif self._chars > _HELD_CHARS_MAX:
                    self.release()
                else:
                    self._write_marked(write, text)
                    if not self._has_watcher:
                        self._start_watcher()
                return len(text)

        return filtered

    def _write_marked(self, write: Callable[[str], object], text: str) -> None:
        """Write whole lines only, so that unmarked output never continues a marked line."""
        *lines, self._unfinished[write] = (self._unfinished.get(write, "") + text).split("\n")
        if lines:
            with suppress(OSError, ValueError):
                write("".join(f"{_MARK}{line}\n" for line in lines))

    def _start_watcher(self) -> None:
        self._has_watcher = True
        try:
            # `Interference` would take a `threading.Timer` for code of the program.
            threading.Thread(target=self._release_overdue, name="prism-output", daemon=True).start()
        except RuntimeError:  # The interpreter is exiting, or has no thread left.
            self.end()

    def _release_overdue(self) -> None:
        left = _HOLD_SECONDS
        while not self._on_end.wait(left):
            with self._lock:
                left = self._held[0].time + _HOLD_SECONDS - time.monotonic() if self._held else 0
                if left <= 0:
                    self._has_watcher = False
                    self.release()
                    return


def _is_log(stream: object) -> bool:
    """Output that is redirected to a file or to another process is data, which must stay whole."""
    with suppress(OSError, ValueError):
        if isinstance(stream, io.TextIOWrapper) and stream.fileno() in (1, 2):
            file = os.fstat(stream.fileno())
            return not stat.S_ISREG(file.st_mode) and _is_inherited(file)
    return False


def _is_inherited(pipe: os.stat_result) -> bool:
    """Prism gives the log's pipes to the agent's command, which leads the process group."""
    try:
        return any(os.path.samestat(pipe, os.stat(f"/proc/{os.getpgrp()}/fd/{fd}")) for fd in (1, 2))
    except OSError:  # The leader has exited, or belongs to another user.
        return True
