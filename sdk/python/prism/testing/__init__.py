"""Runs agents in the test's own process, without a server and with a clock that skips ahead."""

from .errors import Stuck, Unsupported
from .handles import AgentHandle, OpenApproval, OpenCall, StepInfo
from .peers import A2AMessage, A2AStub, InputRequired
from .records import TurnInfo
from .runner import Runner

__all__ = [
    "A2AMessage",
    "A2AStub",
    "AgentHandle",
    "InputRequired",
    "OpenApproval",
    "OpenCall",
    "Runner",
    "StepInfo",
    "Stuck",
    "TurnInfo",
    "Unsupported",
]
