"""Makes a coding agent durable. A prompt is a turn, and the work between two approvals is a step."""

from __future__ import annotations

import json
import os
import shlex
from dataclasses import dataclass
from typing import Union

import git_checkout
import prism
from acp_process import AcpProcess, Progress, ToolCall

TITLE_CHARS = 200
TITLES_SHOWN = 3
# An approval's details can have 64 KiB, and JSON inside JSON can double in size.
DETAILS_CHARS = 30_000


@dataclass
class Interruption:
    """The process that asked for permission is gone. It may have received the answer first."""

    may_have_answer: bool


# Retrying these steps repeats no approved call, because a new process must ask again. With `writes`, a crash
# returns the repository and the agent's conversation to the same point.
agent_step = prism.step(on_crash="retry", retry_on=(), writes=True, ignore=["process"])


@agent_step
async def prompt(process: AcpProcess, text: str) -> Progress:
    process.start(text)
    return await process.advance(prism.stream.aio)


@agent_step
async def answer(process: AcpProcess, call: ToolCall, is_approved: bool) -> Union[Progress, Interruption]:
    if process.answer(call, is_approved):
        return await process.advance(prism.stream.aio)
    # Prism records an attempt before it starts, so in the first one no process has had this answer.
    return Interruption(may_have_answer=prism.current_step().number > 1)


def quoted(call: ToolCall) -> str:
    return f"`{call.title[:TITLE_CHARS]}{'...' if len(call.title) > TITLE_CHARS else ''}`"


def warning(calls: list[ToolCall]) -> str:
    """Describe approved calls that may have run before an interruption."""
    titles = list(dict.fromkeys(map(quoted, reversed(calls))))
    others = f" and {len(titles) - TITLES_SHOWN} more" if len(titles) > TITLES_SHOWN else ""
    return (
        f"Before an interruption, {', '.join(titles[:TITLES_SHOWN])}{others} may already have run."
        if calls
        else ""
    )


class Permissions:
    """The answers of one turn. A replay rebuilds them from the recorded steps."""

    def __init__(self) -> None:
        self.granted: list[ToolCall] = []
        self.running: list[ToolCall] = []
        self.interrupted: list[ToolCall] = []
        self._before_restart: list[ToolCall] = []
        self._unused: dict[str, bool] = {}

    async def ask(self, call: ToolCall) -> bool:
        """Ask a person, unless they answered the same request for a process that never got the answer."""
        unused, self._unused = self._unused, {}
        if call.details in unused:
            return unused[call.details]
        repeated = [old for old in self._before_restart if old.details == call.details]
        question = f"Allow {quoted(call)}? {warning(self.interrupted + repeated)}".strip()
        details = json.loads(call.details)
        if len(call.details) > DETAILS_CHARS:
            question += " The request is too long to show in full."
            details = {"start": call.details[:DETAILS_CHARS]}
        return bool(await prism.approval.aio(question, details))

    def grant(self, call: ToolCall) -> None:
        self.granted.append(call)
        self.running.append(call)

    def finish(self, ids: list[str]) -> None:
        self.running = [call for call in self.running if call.id not in ids]

    def restart(self, call: ToolCall, is_approved: bool, lost: Interruption) -> None:
        if is_approved and not lost.may_have_answer:
            self.granted.pop()
            self.running.pop()
        # Only an approval that may have been used must be given again.
        if call.is_exact and not (is_approved and lost.may_have_answer):
            self._unused = {call.details: is_approved}
        self.interrupted += self.running
        self._before_restart, self.running = list(self.granted), []


def continuation(text: str, interrupted: list[ToolCall]) -> str:
    """Return the prompt for a new process, whose conversation ends at the last permission request."""
    if interrupted:
        state = (
            f"{warning(interrupted)} Changes to files may have been undone. Check before you repeat anything."
        )
    else:
        state = "The tool call that was waiting for permission did not run. Request it again if you need it."
    return f"Your process was restarted. {state} Continue with this request:\n\n{text}"


async def work(process: AcpProcess, permissions: Permissions, text: str) -> list[str]:
    """Run a prompt to its end, and return the parts of the reply."""
    parts = []
    progress = await prompt(process, text)
    while True:
        parts.append(progress.text)
        permissions.finish(progress.finished_calls)
        if not (call := progress.request):
            break
        if is_approved := await permissions.ask(call):
            permissions.grant(call)
        outcome = await answer(process, call, is_approved)
        if isinstance(outcome, Interruption):
            permissions.restart(call, is_approved, outcome)
            outcome = await prompt(process, continuation(text, permissions.interrupted))
        progress = outcome
    if progress.stop_reason != "end_turn":
        parts.append(f"The agent stopped early: {progress.stop_reason}.")
    return [*parts, warning(permissions.interrupted)]


class Coder(prism.Actor):
    @prism.on_message
    async def say(self, text: str) -> str:
        """Give the coding agent a task in its repository, and return its reply."""
        await git_checkout.clone(os.environ["REPOSITORY"])
        command, permissions = shlex.split(os.environ["ACP_COMMAND"]), Permissions()
        process = AcpProcess(command, git_checkout.PATH, git_checkout.PATH.with_name("session"))
        try:
            parts = await work(process, permissions, text)
        except prism.StepFailed as error:
            uncertain = warning(permissions.interrupted + permissions.running)
            raise RuntimeError(f"The coding agent failed: {error}. {uncertain}".strip()) from error
        finally:
            await process.stop()
        return "\n\n".join(part.strip() for part in parts if part.strip())

    @prism.method
    async def diff(self) -> str:
        """Return all changes since the repository was cloned, as a patch."""
        await git_checkout.clone(os.environ["REPOSITORY"])
        return await git_checkout.diff()


if __name__ == "__main__":
    Coder.serve()
