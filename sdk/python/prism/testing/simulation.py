"""Connects processes to the cluster, runs them until they wait, and moves the clock."""

from __future__ import annotations

import tempfile
import threading
import time
from collections.abc import Callable
from dataclasses import dataclass, field
from pathlib import Path

from ..agents.program import ENTRIES, Entry
from ..agents.session import Json
from ..errors import ApiError, UsageError, describe
from . import api, recovery, turns
from .cluster import Cluster
from .errors import Stuck, Unsupported
from .files import Directory
from .forks import Forks
from .peers import StubNetwork
from .process import Process, Request
from .records import AgentRecord, Step, label_of
from .stubs import Stubs

_SAVING_CALLS = ("finish", "cancel_steps", "stash", "checkpoint", "complete")


@dataclass
class Program:
    """What an agent's processes run."""

    entry: Entry
    directory: Directory
    environ: dict[str, str]
    # The labels of step functions that count as deleted.
    removed: set[str] = field(default_factory=set)
    # The next `entry` and `removed`, until the open turn ends.
    upgrade: tuple[Entry, set[str]] | None = None


class Simulation:
    """Agents' threads call `submit` and `retract`. The other methods belong to the test's thread."""

    def __init__(self, timeout: float) -> None:
        self.cluster, self.stubs, self.lock = Cluster(Forks(self)), Stubs(), threading.RLock()
        self.programs: dict[AgentRecord, Program] = {}
        self.processes: dict[AgentRecord, Process] = {}
        # The label of a step, and the moment at which to kill its process.
        self.crashes: list[tuple[str, str]] = []
        self._timeout, self._deadline = timeout, 0.0
        self._root = tempfile.TemporaryDirectory(prefix="prism-")
        self._all: list[Process] = []
        self._changes, self._closed = 0, False
        self._problem: Exception | None = None
        self.peers = StubNetwork(lambda: self.cluster.now / 1000, self._report)

    def _report(self, problem: Exception) -> None:
        self._problem = self._problem or problem

    def add_program(self, agent: AgentRecord, entry: Entry, environ: dict[str, str]) -> None:
        directory = Directory(Path(self._root.name, str(len(self.programs))))
        own = {"PRISM_AGENT": agent.name, "PRISM_AGENT_DIR": str(directory.path)}
        self.programs[agent] = Program(entry, directory, {**environ, **own})

    def restart(self, agent: AgentRecord) -> None:
        """Kill an agent's process, so that another starts."""
        if process := self.processes.get(agent):
            if not (process.is_in_step() or process.group.killed):
                self.programs[agent].directory.save()  # As at an idle stop.
            process.group.kill()

    def apply_upgrade(self, agent: AgentRecord) -> bool:
        """Replace the program, unless no upgrade waits or a turn delays it."""
        program = self.programs[agent]
        if not program.upgrade or turns.delays_upgrade(agent):
            return False
        (program.entry, program.removed), program.upgrade = program.upgrade, None
        recovery.upgrade(agent)
        self.restart(agent)
        return True

    def submit(self, process: Process, request: Request) -> None:
        with self.lock:
            process.requests.append(request)
            if self._closed:
                request.answer(ApiError("fenced", "the test has ended"))
            else:
                self._answer_requests()

    def retract(self, process: Process, request: Request) -> None:
        with self.lock:
            if request in process.requests:
                process.requests.remove(request)

    def _answer_requests(self) -> None:
        """Repeat the waiting requests until none of them changes anything."""
        self._changes += 1
        before = None
        while before != (now := (self._changes, sum(it.sequence for it in self.cluster.agents.values()))):
            before = now
            for process in self.processes.values():
                for request in list(process.requests):
                    if not process.group.killed and (reply := self._serve(process, request)) is not None:
                        process.requests.remove(request)
                        request.answer(reply)
                        self._changes += 1

    def _serve(self, process: Process, request: Request) -> Json | ApiError | None:
        agent, program, call, body = process.agent, self.programs[process.agent], request.call, request.body
        name = body.get("name", "")
        known = agent.steps.get(name)
        if "defined" in body:
            body["defined"] = [label for label in body["defined"] if label_of(label) not in program.removed]
        request.divergence = agent.replay.check(call, body) if agent.replay else None
        if request.divergence:
            return None
        moment = "during" if call == "finish" else "before" if call == "step" and not known else ""
        if self._crash(process, name, moment):
            return None
        is_copied = "turn" in body if call == "stash" else ("fork" in body or "adopt" in body) and not known
        if is_copied and not agent.writer():
            program.directory.save()
        try:
            reply = api.serve(agent, call, body)
        except ApiError as error:
            return error
        except Unsupported as error:
            self._problem = self._problem or error
            return None
        if reply is not None and call in _SAVING_CALLS and not (is_copied or agent.writer()):
            program.directory.save()
        if reply is not None and call == "stash" and self.apply_upgrade(agent):
            return None
        is_new = reply and "sequence" in reply and reply["name"] not in process.session.history.sequences
        return None if reply and is_new and self._crash(process, reply["name"], "after") else reply

    def _crash(self, process: Process, name: str, moment: str) -> bool:
        for point in self.crashes:
            if point in ((name, moment), (label_of(name), moment)):
                self.crashes.remove(point)
                process.group.kill()
                return True
        return False

    def begin(self) -> None:
        """Start the timeout of one of the test's operations."""
        if self._closed:
            raise UsageError("the runner is closed")
        self._deadline = time.monotonic() + self._timeout

    def settle(self) -> None:
        """Run the agents until they all wait for time or for the test."""
        while True:
            with self.lock:
                self.cluster.tick()
                self._answer_requests()
            self._await_idle()
            if problem := self._problem:
                self._problem = None
                raise problem
            if not (self._reap() or self._start_processes() or self._run_stub() or self._end_stalls()):
                return

    def _await_idle(self) -> None:
        """Require two equal observations, because a thread may wake one that was seen earlier."""
        previous, delay = None, 0.0001
        while True:
            if time.monotonic() > self._deadline:
                raise Stuck(f"the agents were still busy after {self._timeout} s; {self.describe()}")
            began = time.monotonic()
            time.sleep(delay)
            with self.lock:
                processes = list(self.processes.values())
                places = [process.waiting_places() for process in processes]
                reading = [it for it in processes if it.group.awaits_sockets(it.is_in_step())]
                seen = None if reading or None in places else (self._changes, places)
            if seen and seen == previous:
                return
            for process in reading:
                process.group.pass_time(time.monotonic() - began)
            previous, delay = seen, 0.0001 if seen else min(delay * 2, 0.005)

    def _reap(self) -> bool:
        """End a process that has exited, was killed or must stop."""
        for agent, process in self.processes.items():
            overdue = any(
                (step.due or self.cluster.now + 1) <= self.cluster.now for step in agent.in_state("RUNNING")
            )
            if process.exited or process.group.killed or overdue or agent.must_restart or not agent.needs_run:
                with self.lock:
                    process.group.kill()
                    del self.processes[agent]
                    crash = describe(process.error) if process.error and not agent.is_finished else None
                    recovery.end_run(agent, crash)
                    agent.exception = process.error
                return True
        return False

    def _start_processes(self) -> bool:
        starting = [it for it in self.cluster.agents.values() if it.needs_run and it not in self.processes]
        with self.lock:
            for agent in self.programs.keys() - self.processes.keys():
                self.apply_upgrade(agent)
            for agent in starting:
                if agent.parent and agent not in self.programs:
                    self._add_child(agent, self.programs[agent.parent])
                program = self.programs[agent]
                program.directory.restore()
                recovery.open_run(agent)
                self.processes[agent] = Process(self, agent, program.entry, program.environ)
                self._all.append(self.processes[agent])
        return bool(starting)

    def _add_child(self, agent: AgentRecord, parent: Program) -> None:
        name = agent.origin["entry"]
        known = ENTRIES[name]
        if parent.entry.module not in known and len(known) > 1:
            raise UsageError(f"{' and '.join(known)} both define an agent {name}; rename one")
        entry = known.get(parent.entry.module) or next(iter(known.values()))
        environ = {**parent.environ, "PRISM_AGENT_ENTRY": name}
        environ.pop("PRISM_AGENT_ORIGINAL", None)
        self.add_program(agent, entry, environ)

    def _run_stub(self) -> bool:
        for agent, process in self.processes.items():
            for step in agent.in_state("RUNNING", "WAITING"):
                if self.stubs.is_due(step):
                    self._complete(process, step, self.stubs.run(step, self.programs[agent].environ))
                    return True
        return False

    def _complete(self, process: Process, step: Step, outcome: Json | None) -> None:
        with self.lock:
            if outcome and not (step.kind == "command" and self._crash(process, step.name, "during")):
                process.agent.conclude(step, outcome)
                if step.kind == "command" and not process.agent.writer():
                    self.programs[process.agent].directory.save()

    def _end_stalls(self) -> bool:
        """Do what the SDK or the server would do after a few seconds without progress."""
        for agent, process in self.processes.items():
            if process.is_patient():
                process.group.pass_time()
                return True
            if held := next(filter(None, (request.divergence for request in process.requests)), None):
                agent.park("diverged", held.message)
                agent.added_step = held.added_step
                return True
            if agent.replay and not agent.replay.has_ended() and any(map(agent.is_query, agent.mailbox)):
                agent.replay.idled = True
                return True
        return False

    def run_until(self, done: Callable[[], object], limit: int | None = None) -> None:
        """Skip from deadline to deadline until `done`, or until the clock shows `limit`."""
        self.settle()
        while not done():
            times = [
                self.cluster.next_deadline(),
                *(it.group.next_deadline() for it in self.processes.values()),
                limit,
            ]
            if times.count(None) == len(times):
                raise Stuck(f"only the test can wake the agents; {self.describe()}")
            self.cluster.now = min(at for at in times if at is not None)
            for process in self.processes.values():
                process.group.wake_loops()
            self.settle()

    def describe(self) -> str:
        """Name the steps that the agents have not finished."""
        with self.lock:
            agents = [agent for agent in self.cluster.agents.values() if not agent.is_finished]
            steps = [[step.name for step in agent.steps.values() if not step.is_final] for agent in agents]
        return "; ".join(f"{agent.name} has the open steps {names}" for agent, names in zip(agents, steps))

    def close(self) -> None:
        with self.lock:
            self._closed = True
        for process in self._all:
            process.close()
        deadline = time.monotonic() + 1
        for process in self._all:
            process.session.main_thread.join(max(0, deadline - time.monotonic()))
        self._root.cleanup()
