"""Tests which output a replay marks."""

import io
import logging
import subprocess
import sys
import tempfile
import threading
import unittest
from pathlib import Path
from unittest import mock

import prism
from prism.agents import replay_output
from prism.agents.history import History
from prism.agents.replay_output import ReplayOutput, steps_ahead

REPLAY = """
import os, sys
from prism.agents.history import History
from prism.agents.replay_output import ReplayOutput
output = ReplayOutput.install(History({"open_steps": [{"name": "a"}]}), {})
print("held")
"""


def run_agent(program: str, shell: str = '"$@"') -> subprocess.CompletedProcess[str]:
    """Run a program in its own process group, as Prism does. `shell` has its command in `$@`."""
    root, command = Path(prism.__file__).parents[1], ["sh", "-c", shell, "sh", sys.executable, "-Bc", program]
    return subprocess.run(command, cwd=root, capture_output=True, text=True, start_new_session=True)


def unmarked(log: str) -> str:
    return "".join(line for line in log.splitlines(keepends=True) if not line.startswith("[prism replay] "))


def history_of(*finished: str, unfinished: tuple[str, ...] = ()) -> History:
    steps = [
        {"name": name, "sequence": number, "cancelled": False, "skippable": "timer:" in name}
        for number, name in enumerate(finished, 1)
    ]
    return History({"history": steps, "open_steps": [{"name": name} for name in unfinished]})


class Replay(unittest.TestCase):
    def start(self, *finished: str) -> ReplayOutput:
        self.stream = io.StringIO()
        self.logger = logging.Logger("test")
        self.logger.addHandler(logging.StreamHandler(self.stream))
        output = ReplayOutput(history_of(*finished), set(finished), [self.stream])
        self.addCleanup(output.end)
        return output

    def lines(self) -> list[str]:
        return unmarked(self.stream.getvalue()).splitlines()

    def in_thread(self, text: str) -> None:
        thread = threading.Thread(target=self.logger.warning, args=[text])
        thread.start()
        thread.join()

    def test_output_is_marked_until_the_last_recorded_step(self) -> None:
        output = self.start("a", "b")
        print("old", file=self.stream)
        output.note_step("a")
        self.logger.warning("old")
        self.in_thread("old")
        output.note_step("b")
        self.logger.warning("new")
        self.assertEqual(self.lines(), ["new"])

    def test_a_marked_copy_keeps_every_line(self) -> None:
        output = self.start("a")
        print("one\ntwo", file=self.stream)
        print("unfinished", end="", file=self.stream)
        output.note_step("a")
        expected = [f"[prism replay] {line}" for line in ("one", "two", "unfinished")]
        self.assertEqual(self.stream.getvalue().splitlines(), expected)

    def test_a_process_that_is_killed_during_its_replay_loses_no_line(self) -> None:
        prepare = "import sys; sys.stdout.reconfigure(line_buffering=True)"
        program = prepare + REPLAY + "os.kill(os.getpid(), 9)"
        self.assertEqual(run_agent(program).stdout, "[prism replay] held\n")

    def test_a_replay_that_diverges_shows_its_output_since_the_last_recorded_step(self) -> None:
        output = self.start("a", "b")
        self.logger.warning("old")
        output.note_step("a")
        self.logger.warning("another path")
        output.note_step("c")
        self.assertEqual(self.lines(), ["another path"])

    def test_a_thread_does_not_drop_the_output_of_another(self) -> None:
        output = self.start("a")
        self.logger.warning("perhaps new")
        thread = threading.Thread(target=output.note_step, args=["a"])
        thread.start()
        thread.join()
        self.assertEqual(self.lines(), ["perhaps new"])

    def test_a_new_outcome_or_a_message_of_the_sdk_ends_the_filter(self) -> None:
        for end in (lambda it: it.note_outcome(2), lambda _: self.stream.write("prism: ")):
            output = self.start("a")
            end(output)
            self.logger.warning("new")
            output.note_step("a")
            self.assertIn("new", unmarked(self.stream.getvalue()))

    def test_a_replay_that_hangs_shows_its_output(self) -> None:
        self.start("a")
        flushed = threading.Event()
        with mock.patch.object(replay_output, "_HOLD_SECONDS", 0.01):
            vars(self.stream)["flush"] = flushed.set
            self.stream.write("stuck")
            self.assertTrue(flushed.wait(30))
        self.assertEqual(self.lines(), ["stuck"])

    def test_steps_that_no_replay_requests_hold_no_output(self) -> None:
        unfinished = ("calls/job@1", "calls/sleep@2", "calls/a@2/inner")
        history = history_of("calls/a@2", "calls/timer:1@2", unfinished=unfinished)
        ahead = steps_ahead(history, {"calls": {"number": 2}})
        self.assertEqual(ahead, {"calls/a@2", "calls/timer:1@2", "calls/sleep@2"})

    def test_a_process_that_dies_during_its_replay_shows_why(self) -> None:
        for ending, error in (("os._exit(1)", ""), ("sys.exit('bad')", "bad"), ("{}[7]", "KeyError: 7")):
            ended = run_agent(REPLAY + ending)
            self.assertEqual((ended.returncode, unmarked(ended.stdout)), (1, "held\n"))
            self.assertIn(error, ended.stderr)

    def test_output_that_is_redirected_stays_whole(self) -> None:
        with tempfile.NamedTemporaryFile() as file:
            for shell, expected in (
                ('"$@"', "[prism replay] held\n"),
                ('"$@" | cat', "held\n"),
                ('echo "$("$@")"', "held\n"),
                (f'"$@" > {file.name}; cat {file.name}', "held\n"),
            ):
                ended = run_agent(REPLAY + "output.note_step('a')", shell)
                self.assertEqual((ended.stdout, ended.stderr), (expected, ""), shell)

    def test_a_program_may_close_its_output(self) -> None:
        program = """
import sys
from prism.agents.scope import _prepare_output
from prism.agents.session import Session
session = Session(None)
session.started = {"stashes": {}}
sys.stdout.close()
_prepare_output(session)
"""
        self.assertEqual(run_agent(program).stderr, "")

    def test_held_output_does_not_count_as_another_thread_of_the_program(self) -> None:
        check = "from prism.agents.interference import _has_other_threads; sys.exit(_has_other_threads())"
        ended = run_agent(REPLAY + check)
        self.assertEqual((ended.returncode, ended.stderr), (0, ""))
