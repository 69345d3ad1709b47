"""The agents, shared keys and clock of a simulated namespace."""

from __future__ import annotations

import time
from contextlib import suppress
from typing import TYPE_CHECKING, Any

from ..agents.session import Json
from ..errors import ApiError
from . import actions, mailbox
from .records import AgentRecord, Call, Step, check_name, failure

if TYPE_CHECKING:
    from .forks import Forks

_GRACE_MS = 30_000


class Cluster:
    """The state that servers would hold. `now` is in Unix milliseconds."""

    def __init__(self, forks: Forks) -> None:
        self.forks = forks
        self.now = round(time.time() * 1000)
        self.agents: dict[str, AgentRecord] = {}
        self.calls: dict[str, Call] = {}
        self._keys: dict[str, Json] = {}
        self._key_version = 0

    def find(self, name: str) -> AgentRecord:
        if name not in self.agents:
            raise ApiError("not_found", f"agent {name} does not exist in namespace default")
        return self.agents[name]

    def find_recipient(self, sender: AgentRecord, name: str) -> AgentRecord:
        """Find an agent to message, call or join."""
        self.forks.check_recipient(sender, name)
        return self.find(name)

    def waiting(self, *kinds: str) -> list[tuple[AgentRecord, Step]]:
        """Return the waiting actions of these kinds."""
        return [
            (a, step) for a in self.agents.values() for step in a.in_state("WAITING") if step.kind in kinds
        ]

    def publish(self, sender: str | None, topic: str, body: Any) -> int:
        check_name("topic", topic)
        subscribers = [a for a in self.agents.values() if topic in a.topics and a.takes_mail]
        for agent in subscribers:
            mailbox.post(agent, sender, topic, body)
        return len(subscribers)

    def get_key(self, key: str) -> Json:
        return {"ok": True, **self._keys.get(key, {"version": 0, "value": None})}

    def set_key(self, write: Json) -> Json:
        old = self.get_key(key := write["key"])
        if write.get("if_version") not in (None, old["version"]):
            return {**old, "ok": False}
        if write.get("delete"):
            self._keys.pop(key, None)
        else:
            self._key_version += 1
            self._keys[key] = {"version": self._key_version, "value": write["value"]}
        for agent, step in self.waiting("watch"):
            self.notify_watcher(agent, step)
        return self.get_key(key)

    def notify_watcher(self, agent: AgentRecord, step: Step) -> None:
        key, known = self.get_key(step.action["key"]), step.action["after_version"]
        if key["version"] > known or (known and not key["version"]):
            agent.conclude(step, {"result": key})

    def cancel(self, agent: AgentRecord, reason: str = "requested") -> None:
        """Cancel an agent and its descendants."""
        message = (
            "cancelled by request" if reason == "requested" else "the parent agent finished or was cancelled"
        )
        if agent.phase == "FAILED":
            agent.abandoned = True
            self._cascade(agent)
        elif not agent.is_ending:
            # A parked agent cannot replay, so it cannot clean up.
            cleans_up = agent.fence and agent.phase != "PARKED"
            self.end(agent, "CANCELLING" if cleans_up else "CANCELLED", reason, message)

    def end(
        self, agent: AgentRecord, phase: str, reason: str | None = None, error: str | None = None
    ) -> None:
        """Finish an agent or start its cleanup. An agent that is cancelling ends as cancelled."""
        if agent.phase == "CANCELLING":
            agent.phase = "CANCELLED"
        else:
            agent.phase, agent.reason, agent.error = phase, reason, error
        if agent.phase in ("CANCELLED", "FAILED") and agent.outside_work:
            remaining = ", ".join(work["description"] for work in agent.outside_work.values())
            agent.error = f"{agent.error}; this work was not stopped and may still run: {remaining}"
        agent.cleanup_due = self.now + _GRACE_MS if agent.phase == "CANCELLING" else None
        self._cascade(agent)

    def _cascade(self, agent: AgentRecord) -> None:
        resumable = agent.phase == "FAILED" and not agent.abandoned
        for child in [it for it in self.agents.values() if it.parent is agent and not resumable]:
            self.cancel(child, "parent_finished")
        for step in agent.in_state("WAITING", "RETRYING"):
            if step.kind == "approval" if resumable else not (step.cleanup and agent.phase == "CANCELLING"):
                actions.end_early(agent, step, failure("cancelled", "the agent finished or was cancelled"))
                step.state, step.undelivered = "CANCELLED", False
        if agent.is_finished:
            for other, step in self.waiting("join"):
                if step.action["agent"] == agent.name:
                    other.conclude(step, actions.join_outcome(agent))
            no_reply = failure("wrong_state", f"agent {agent.name} is {agent.phase} and did not reply")
            for call in list(self.calls):
                mailbox.end_call(agent, call, no_reply)

    def next_deadline(self) -> int | None:
        """Return the next time at which something happens by itself."""
        times: list[int | None] = [call.due for call in self.calls.values()]
        for agent in self.agents.values():
            times += [
                agent.cleanup_due,
                *(step.due for step in agent.in_state("WAITING", "RETRYING", "RUNNING")),
            ]
            if agent.needs_run:
                times += [timer.due for timer in agent.timers.values() if timer.message not in agent.mailbox]
        return min((at for at in times if at is not None and at > self.now), default=None)

    def tick(self) -> None:
        """Do the work that is due."""
        for id, call in list(self.calls.items()):
            if call.due <= self.now:
                mailbox.end_call(call.callee, id, failure("timeout", "the call timed out"))
        for agent in self.agents.values():
            for step in sorted(agent.in_state("WAITING"), key=lambda step: step.due or 0):
                if step.state == "WAITING" and step.due is not None and step.due <= self.now:
                    actions.time_out(agent, step)
            for name, timer in agent.timers.items():
                if timer.due <= self.now:
                    timer.due = self.now + timer.every - (self.now - timer.due) % timer.every
                    if timer.message not in agent.mailbox and not agent.is_finished:
                        with suppress(ApiError):
                            timer.message = mailbox.post(agent, None, name, None)
            if agent.cleanup_due is not None and agent.cleanup_due <= self.now:
                self.end(agent, "CANCELLED")
