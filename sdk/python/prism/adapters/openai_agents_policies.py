"""The step policies of the OpenAI Agents SDK's models and tools."""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, TypeVar, cast

from ..agents.scope import Scope
from ..agents.session import Json
from ..agents.steps import StepPolicy
from .provider_errors import MODEL_POLICY, tool_step_policy

if TYPE_CHECKING:
    from typing_extensions import Unpack

T = TypeVar("T")
# The library copies its tools, so an attribute follows them where a table would not.
_POLICIES, _OUTSIDE_STEP = "_prism_policies", "_prism_outside_step"
_defaults: dict[str, StepPolicy] = {"model": {}, "tool": {}}


def configure(*, model_policy: StepPolicy | None = None, tool_policy: StepPolicy | None = None) -> None:
    """Set the options of `prism.step` for all model requests and all tool calls of the program."""
    _defaults.update(model=_checked(model_policy or {}), tool=_checked(tool_policy or {}))


def tool_policy(*names: str, **policy: Unpack[StepPolicy]) -> Callable[[T], T]:
    """Give options of `prism.step` to a tool, a handoff or an MCP server. Put it above `@function_tool`.

    On an MCP server, `names` selects some of its tools.
    """
    if not all(isinstance(name, str) for name in names):
        raise TypeError('tool_policy() takes options, as in @tool_policy(on_crash="retry")')
    _checked(policy)

    def apply(target: T) -> T:
        if callable(target):
            raise TypeError(f"tool_policy() takes a tool, got {target!r}; put it above @function_tool")
        if names and not hasattr(target, "call_tool"):
            raise TypeError("tool_policy() takes the names of tools only for an MCP server")
        vars(target)[_POLICIES] = {**vars(target).get(_POLICIES, {}), **dict.fromkeys(names or [""], policy)}
        return target

    return apply


def outside_step(tool: T) -> T:
    """Run a function tool as program code, so that it can wait for `prism.approval` without a process.

    A replay runs the tool again, so its effects belong in steps. Put this above `@function_tool`.
    """
    if not hasattr(tool, "params_json_schema"):
        raise TypeError(f"outside_step() takes a function tool, got {tool!r}; put it above @function_tool")
    vars(tool)[_OUTSIDE_STEP] = True
    return tool


def _checked(policy: StepPolicy) -> StepPolicy:
    if unknown := policy.keys() - StepPolicy.__annotations__.keys():
        raise TypeError(f"a step policy has no option {min(unknown)!r}")
    return policy


def is_outside_step(tool: object) -> bool:
    """Return whether `outside_step` has marked a tool."""
    return _OUTSIDE_STEP in vars(tool)


def own_policy(target: object, name: str = "") -> StepPolicy:
    """Return the options that `tool_policy` gave to a tool, or to a server's tool with this name."""
    policies = vars(target).get(_POLICIES, {})
    return cast(StepPolicy, {**policies.get("", {}), **policies.get(name, {})})


def policy_of_tool(target: object, name: str = "") -> StepPolicy:
    """Return the options of a tool call's step."""
    return tool_step_policy(_defaults["tool"], own_policy(target, name))


def policy_of_model() -> StepPolicy:
    """Return the options of a step that only reads from a server."""
    return {**MODEL_POLICY, **_defaults["model"]}


def step_request(scope: Scope, label: str, inputs: object, policy: StepPolicy, preview: str) -> Json:
    """Name a step. The library starts its calls in the same order in each run, from any task."""
    return {**scope.request(label, inputs, ordered=True), **scope.step_defaults, **policy, "preview": preview}
