"""Python SDK for Prism. Modules load on first use, because an agent restarts whenever it wakes."""

TYPE_CHECKING = False

_EXPORTS = {
    "_codec": "decode",
    "a2a.agent": "A2AAgent",
    "a2a.replies": "A2AError A2AReply",
    "agents.actions": "Pending first",
    "agents.actors": "Actor method on_message",
    "agents.directory": "checkpoint db directory",
    "agents.fibers": "Fiber cleanup fiber parallel",
    "agents.forks": "adopt fork",
    "agents.keys": "Key delete_key get_key set_key watch_key",
    "agents.messages": "Message call publish receive reply send subscribe timer unsubscribe",
    "agents.patches": "patched",
    "agents.pins": "pin",
    "agents.program": "Agent agent info",
    "agents.queries": "query",
    "agents.root_fiber": "root_fiber",
    "agents.steps": "current_step report_usage step stream",
    "agents.subagents": "Budget Child cancel join spawn",
    "agents.turns": "Turn current_turn",
    "agents.work": "Approval CommandResult approval command run_job run_sweep sleep sleep_until",
    "compute.agents": "Delivery RemoteAgent",
    "compute.client": "Client",
    "compute.executor": "Executor",
    "compute.feed": "Feed FeedEvent",
    "compute.forks": "ForkPlan RemoteFork",
    "compute.jobs": "Beam Job Sweep Task",
    "compute.process": "CompletedProcess Process",
    "compute.sandbox": "FileInfo Sandbox",
    "errors": "ApiError Cancelled PermanentError PrismError StepFailed StepTimeout Stopped UsageError "
    "AdoptionConflict AgentBlocked StepCancelled TurnFailed WorkFailed",
}

if TYPE_CHECKING:
    from ._codec import decode as decode
    from .a2a.agent import A2AAgent as A2AAgent
    from .a2a.replies import A2AError as A2AError, A2AReply as A2AReply
    from .agents.actions import Pending as Pending, first as first
    from .agents.actors import Actor as Actor, method as method, on_message as on_message
    from .agents.directory import checkpoint as checkpoint, db as db, directory as directory
    from .agents.fibers import Fiber as Fiber, cleanup as cleanup, fiber as fiber, parallel as parallel
    from .agents.forks import adopt as adopt, fork as fork
    from .agents.keys import (
        Key as Key,
        delete_key as delete_key,
        get_key as get_key,
        set_key as set_key,
        watch_key as watch_key,
    )
    from .agents.messages import (
        Message as Message,
        call as call,
        publish as publish,
        receive as receive,
        reply as reply,
        send as send,
        subscribe as subscribe,
        timer as timer,
        unsubscribe as unsubscribe,
    )
    from .agents.patches import patched as patched
    from .agents.pins import pin as pin
    from .agents.program import Agent as Agent, agent as agent, info as info
    from .agents.queries import query as query
    from .agents.root_fiber import root_fiber as root_fiber
    from .agents.steps import (
        current_step as current_step,
        report_usage as report_usage,
        step as step,
        stream as stream,
    )
    from .agents.subagents import (
        Budget as Budget,
        Child as Child,
        cancel as cancel,
        join as join,
        spawn as spawn,
    )
    from .agents.turns import Turn as Turn, current_turn as current_turn
    from .agents.work import (
        Approval as Approval,
        CommandResult as CommandResult,
        approval as approval,
        command as command,
        run_job as run_job,
        run_sweep as run_sweep,
        sleep as sleep,
        sleep_until as sleep_until,
    )
    from .compute.agents import Delivery as Delivery, RemoteAgent as RemoteAgent
    from .compute.client import Client as Client
    from .compute.executor import Executor as Executor
    from .compute.feed import Feed as Feed, FeedEvent as FeedEvent
    from .compute.forks import ForkPlan as ForkPlan, RemoteFork as RemoteFork
    from .compute.jobs import Beam as Beam, Job as Job, Sweep as Sweep, Task as Task
    from .compute.process import CompletedProcess as CompletedProcess, Process as Process
    from .compute.sandbox import FileInfo as FileInfo, Sandbox as Sandbox
    from .errors import (
        AdoptionConflict as AdoptionConflict,
        AgentBlocked as AgentBlocked,
        ApiError as ApiError,
        Cancelled as Cancelled,
        PermanentError as PermanentError,
        PrismError as PrismError,
        StepCancelled as StepCancelled,
        StepFailed as StepFailed,
        StepTimeout as StepTimeout,
        Stopped as Stopped,
        TurnFailed as TurnFailed,
        UsageError as UsageError,
        WorkFailed as WorkFailed,
    )
else:
    _MODULES = {name: module for module, names in _EXPORTS.items() for name in names.split()}
    __all__ = sorted(_MODULES)

    def __getattr__(name):
        if name not in _MODULES:
            raise AttributeError(f"module 'prism' has no attribute {name!r}")
        module = __import__(f"{__name__}.{_MODULES[name]}", fromlist=[name])
        return globals().setdefault(name, getattr(module, name))

    def __dir__():
        return __all__
