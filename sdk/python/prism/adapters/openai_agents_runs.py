"""Puts each run of the OpenAI Agents SDK in a fiber, and refuses runs that a replay cannot repeat."""

from __future__ import annotations

import functools
from collections.abc import Callable
from typing import Any

from agents import Agent, RunState
from agents.sandbox import SandboxAgent
from pydantic_core import to_jsonable_python

from .._json import digest
from ..agents.scope import Scope, ambiguous, current, labelled
from ..agents.session import Json
from ..errors import UsageError
from .openai_agents_session import ActorSession

_active: set[tuple[Scope, str]] = set()


def begin_run(agent: Agent[Any], input: Any, options: Json) -> tuple[Scope, Callable[[], None]]:
    """Return the run's fiber, which is named after its prompts, and the function that ends the run."""
    parent = current()
    _check(agent, options, in_step=parent.attempt is not None)
    label = labelled(agent.name, digest(_prompts(input)))
    # The library runs guardrails in tasks of their own, so only an overlap shows that runs are parallel.
    if (parent, label) in _active:
        raise ambiguous(label)
    scope = parent.child(parent.claim(label, ordered=True))
    _active.add((parent, label))
    return scope, functools.partial(_active.discard, (parent, label))


def _prompts(input: Any) -> Any:
    """Select the user's texts. The form of other items can change with the library's version."""
    if isinstance(input, RunState):
        return {"resumed": _prompts(input._original_input)}
    items = [{"role": "user", "content": input}] if isinstance(input, str) else input
    texts = [item.get("content") for item in items if isinstance(item, dict) and item.get("role") == "user"]
    return to_jsonable_python(texts, bytes_mode="base64", serialize_unknown=True)


def _check(agent: Agent[Any], options: Json, *, in_step: bool) -> None:
    config, session = options.get("run_config"), options.get("session")
    settings = config if isinstance(config, dict) else vars(config) if config else {}
    if isinstance(agent, SandboxAgent) or settings.get("sandbox"):
        raise UsageError(
            "a replay would repeat the work of a SandboxAgent; use an Agent whose tools call prism.command"
        )
    if settings.get("input_queue"):
        raise UsageError(
            "a replay cannot repeat the timing of an input_queue; send each text as a message to the agent"
        )
    if options.get("conversation_id"):
        raise UsageError(
            "a retried request would add its input to the conversation_id twice; "
            "use session=prism.openai_agents.ActorSession(self)"
        )
    # A finished step is never replayed, so it may use any session.
    if session is not None and not isinstance(session, ActorSession) and not in_step:
        raise UsageError(
            f"a restart would lose or repeat the items of the {type(session).__name__}; "
            "use session=prism.openai_agents.ActorSession(self)"
        )
