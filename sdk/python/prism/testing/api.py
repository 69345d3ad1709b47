"""The program API of the simulated cluster."""

from __future__ import annotations

from ..agents.session import Json
from ..errors import ApiError
from . import journal, mailbox, recovery
from .errors import Unsupported
from .records import AgentRecord
from .schemas import check_call


def serve(agent: AgentRecord, call: str, body: Json) -> Json | None:
    """Answer a program's call. `None` holds it, so that it must be repeated after a change."""
    if agent.is_finished and call not in ("finish", "complete", "fail"):
        return None
    if agent.must_restart and call not in ("finish", "stream"):
        return None
    if call == "step":
        step = journal.begin(agent, body)
        runs_here = step and (step.kind, step.state) == ("local", "RUNNING")
        return step.view() if step and (step.has_outcome or runs_here or not body.get("wait", True)) else None
    if call == "wait":
        step = journal.wait(agent, body)
        if step and body.get("peek"):
            return {field: value for field, value in step.view().items() if field != "result"}
        return step.view() if step else None
    if call == "finish":
        return journal.finish(agent, body).view()
    if call == "stream":
        return _stream(agent, body)
    if call == "start":
        return _start(agent, body)
    if call == "query":
        return _query(agent, body)
    if agent.phase == "PARKED" or (call in ("stash", "checkpoint") and agent.writer()):
        return None
    if call == "cancel_steps":
        journal.cancel_steps(agent, body)
    elif call == "stash":
        journal.stash(agent, body)
    elif call == "complete" and not agent.is_finished:
        agent.result = None if agent.is_ending else body.get("result")
        agent.cluster.end(agent, "COMPLETED")
    elif call == "fail" and not agent.is_finished:
        recovery.fail(agent, body["message"], body.get("step"))
    elif call not in ("checkpoint", "complete", "fail"):
        raise Unsupported(f"the runner has no call `{call}`")
    return {}


def _start(agent: AgentRecord, body: Json) -> Json:
    agent.methods = body.get("methods") or agent.methods
    for message in list(agent.mailbox):
        try:
            if message.call:
                check_call(agent, message.subject or "", message.body)
        except ApiError as error:
            mailbox.end_call(
                agent, message.call or "", {"error": {"code": error.reason, "message": error.message}}
            )
    finished = sorted(
        (step for step in agent.steps.values() if step.has_outcome), key=lambda s: s.sequence or 0
    )
    return {
        "name": agent.name,
        "namespace": "default",
        "fence": agent.fence,
        "input": agent.input,
        "cancelled": agent.phase == "CANCELLING",
        "features": ["replay", "queries", "turns", "forks"],
        "stashes": agent.stashes,
        "queries": agent.queries,
        "outside_work": list(agent.outside_work.values()),
        "open_steps": [step.view() for step in agent.steps.values() if not step.is_final],
        "history": [
            {"name": s.name, "sequence": s.sequence, "cancelled": s.withdrawn, "skippable": s.skippable}
            for s in finished
        ],
    }


def _stream(agent: AgentRecord, body: Json) -> Json:
    name, offset = body["step"], body["offset"]
    if journal.require(agent, name).state != "RUNNING":
        raise ApiError("wrong_state", f'step "{name}" is not running')
    attempt, text = agent.streams.pop(name, (0, bytearray()))
    if offset == 0:
        attempt, text = body["attempt"], bytearray()
    agent.streams[name] = attempt, text
    if (attempt, len(text)) != (body["attempt"], offset):
        raise ApiError(
            "conflict", f"attempt {attempt} has streamed {len(text)} bytes, but `offset` is {offset}"
        )
    text += body["text"].encode()
    return {}


def _query(agent: AgentRecord, body: Json) -> Json | None:
    if "methods" in body:
        agent.queries, queued, agent.mailbox = body["methods"], agent.mailbox, []
        mailbox.offer(agent, queued)
        mailbox.reclaim_queries(agent)
        return {"call": None}
    if "reply" in body:
        mailbox.reply(agent, body["reply"])
        return {"call": None}
    message = next(filter(agent.is_query, agent.mailbox), None)
    if not (message and agent.needs_run and agent.replay and agent.replay.has_ended()):
        return None
    return {
        "call": {"id": message.call, "method": message.subject, "from": message.sender, "body": message.body}
    }
