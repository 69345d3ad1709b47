"""Runs a program as one agent. A proxy in front of the agent's socket delays its calls and stops it."""

import asyncio
import json
import os
import random
import re
import signal
import socket
import struct
import time
from contextlib import closing, suppress
from pathlib import Path

from oracle import Oracle, require
from wire import api, read_message, response

PATIENCE_SECONDS = 120
# An open local step or a timer can keep the process, so mail is withheld for no longer than this.
IDLE_SECONDS = 1.5
DELAYS = [0, 0, 0, 0, 0, 0.005, 0.02, 0.06]


class Starved(Exception):
    """A process got no CPU for its whole `idle_after`, so Prism stopped it while it still had work."""


class Process:
    """One run of the agent."""

    def __init__(self, connection, path):
        pid = struct.unpack("3i", connection.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, 12))[0]
        self.socket, self.pidfd = f"/proc/{pid}/root{path}", os.pidfd_open(pid)
        self.stopped = asyncio.Event()
        self.killed = self.blocked = False
        self.wait_channel = Path(f"/proc/{pid}/wchan")
        asyncio.get_running_loop().add_reader(self.pidfd, self._exited)

    def _exited(self):
        asyncio.get_running_loop().remove_reader(self.pidfd)
        os.close(self.pidfd)
        self.stopped.set()

    async def watch(self):
        with suppress(OSError):
            while not self.stopped.is_set():
                self.blocked |= "poll" in self.wait_channel.read_text()
                await asyncio.sleep(0.1)

    def kill(self):
        signal.pidfd_send_signal(self.pidfd, signal.SIGKILL)
        self.killed = True
        self.stopped.set()


class Trial:
    def __init__(self, name, source, should_stop):
        self.name, self.source, self.should_stop = name, source, should_stop
        self.random, self.oracle = random.Random(name), Oracle()
        self.process = self.failure = None
        self.history, self.stops, self.mail, self.tasks = [], [], {}, set()
        self.idle_stops, self.writers = 0, {}
        self.began = self.active = self.logged = time.monotonic()
        self.ended = False

    def log(self, text):
        self.logged = time.monotonic()
        self.history.append(f"{self.logged - self.began:7.3f} {text}")

    def spawn(self, work):
        async def guarded():
            try:
                await work
            except Exception as error:
                self.failure = self.failure or error
                self.log(f"FAILED {error!r}")

        self.tasks.add(task := asyncio.create_task(guarded()))
        task.add_done_callback(self.tasks.discard)
        return task

    async def run(self):
        path = f"outside/{self.name}.socket"
        with closing(await asyncio.start_unix_server(lambda *ends: self.spawn(self.serve(*ends)), path)):
            os.chmod(path, 0o777)
            await self.spawn(self.supervise())
        for task in self.tasks:
            task.cancel()

    def spec(self, *arguments):
        return {
            "agent": self.name,
            "command": ["/usr/bin/python3", "-S", f"/outside/{self.source}", *map(str, arguments)],
            "env": {"PYTHONPYCACHEPREFIX": "/outside/cache"},
            "volumes": [{"name": "shared", "at": "/outside"}],
            "resources": {"memory": "64Mi"},
            "idle_after": "300ms",
        }

    async def supervise(self):
        await api("PUT", self.name, self.spec())
        while not self.failure:
            agent = await api("GET", f"{self.name}?wait=2s")
            state = f"{agent['state']} {agent.get('reason')}: {agent.get('message')}"
            if agent["state"] == "COMPLETED":
                return require(self.ended, "completed early")
            if agent.get("reason") == "crash_loop" and self.process and self.process.killed:
                # A plain resume would retry the last step if it failed.
                await api("POST", f"{self.name}/resume", {"fail": True} if agent.get("step") else {})
                continue
            if agent.get("reason") == "unknown_outcome" and agent["step"] in self.overlapped_writers():
                await api("POST", f"{self.name}/resume", {"retry": True})
                continue
            require(agent["state"] in ("PENDING", "RUNNING", "WAITING"), state)
            if (
                agent["state"] == "WAITING"
                and not self.process.blocked
                and time.monotonic() > self.logged + 5
            ):
                raise Starved
            require(time.monotonic() - self.active < PATIENCE_SECONDS, f"stuck: {state}")

    def overlapped_writers(self):
        """Prism parks for an interrupted writer whose partial files were saved with another step."""
        return {name for name, overlapped in self.writers.items() if overlapped}

    def stops_at(self, point):
        # Digests, restarted timers and the names in a peek vary without end, but add no new point.
        point = re.sub(r":[0-9a-f]{12}|\+|(?<=peek).*", "", point).strip()
        if self.failure or not self.should_stop(point):
            return False
        self.log(f"STOP {point}")
        self.stops.append(point)
        self.active = time.monotonic()
        return True

    def reach(self, process, point):
        if not process.stopped.is_set() and self.stops_at(point):
            process.kill()

    async def serve(self, reader, writer):
        process = self.process
        with closing(writer), suppress(asyncio.IncompleteReadError, ConnectionError, ProcessLookupError):
            path, body, raw = await read_message(reader)
            if not path.startswith("/v1/"):
                if path == "/started":
                    process = self.process = Process(writer.get_extra_info("socket"), body.pop("socket"))
                    self.spawn(process.watch())
                answer = None if process.stopped.is_set() else await self.observe(process, path[1:], body)
                if process.stopped.is_set():
                    await reader.read()  # A command must not continue after its program was killed.
                return writer.write(response(answer))
            try:
                host = await asyncio.open_unix_connection(process.socket)
            except OSError:
                return None  # The process has exited.
            with closing(host[1]):
                while True:
                    call = await self.forward(process, path[4:], body)
                    if process.stopped.is_set():
                        return None
                    host[1].write(raw)
                    self.spawn(self.relay_reply(process, call, host[0], writer))
                    path, body, raw = await read_message(reader)

    async def forward(self, process, verb, body):
        verb = "peek" if verb == "wait" and body.get("peek") else verb
        call = f"{verb} {body.get('name') or body.get('fiber') or ' '.join(body.get('steps') or [])}"
        call += f" {body['number']}" if verb == "stash" else ""
        await asyncio.sleep(self.random.choice(DELAYS))
        self.reach(process, f"before {call}")
        process.blocked = False
        if not process.stopped.is_set():
            self.log(f"-> {call}")
            if verb == "step" and body.get("writes"):
                self.writers.setdefault(body["name"], False)
            if verb in ("finish", "cancel_steps"):
                self.writers.update({name: True for name in self.writers if name != body.get("name")})
            subject = (body.get("receive") or {}).get("subject")
            if subject in ("mail", "end") and call not in self.mail:
                self.mail[call] = self.spawn(self.send(process, call, subject, len(self.mail)))
        return call

    async def relay_reply(self, process, call, host, program):
        with suppress(ProcessLookupError):
            try:
                _, body, raw = await read_message(host)
            except (asyncio.IncompleteReadError, ConnectionError):
                return program.close()
            self.oracle.recorded(body)
            await asyncio.sleep(self.random.choice(DELAYS))
            fields = ("state", "sequence", "error", "reason", "message")
            self.log(f"<- {call}: {' '.join(str(body[name]) for name in fields if body.get(name))}")
            self.reach(process, f"after {call}")
            program.write(raw)
            process.blocked = False

    async def send(self, process, call, subject, number):
        """Each receive gets a message. The last one follows an idle stop, and so a replay of everything."""
        if subject == "end":
            await process.stopped.wait()
        elif self.stops_at(f"idle in {call}"):
            with suppress(asyncio.TimeoutError):
                await asyncio.wait_for(process.stopped.wait(), IDLE_SECONDS)
        else:
            await asyncio.sleep(self.random.choice(DELAYS))
        self.idle_stops += process.stopped.is_set() and not process.killed
        self.log(f"send {subject} {number}")
        await api("POST", f"{self.name}/messages", {"subject": subject, "body": number})

    async def observe(self, process, event, fields):
        self.log(f"{event} {json.dumps(fields)}")
        if event in ("effect", "ended"):
            self.active = time.monotonic()
        if event == "written":
            self.reach(process, f"inside {fields['node']} after its write")
            return self.random.choice(DELAYS)
        if event == "started":
            for step in await self.journal():
                self.oracle.recorded(step)
        if event == "ended":
            await asyncio.gather(*self.mail.values())
            fields.update(sent=len(self.mail) - 1, unread=(await api("GET", self.name))["mailbox"])
            self.ended = True
        answer = getattr(self.oracle, event)(**fields)
        if event == "effect":
            self.reach(process, f"inside {fields['node']} before its write")
        return answer

    async def journal(self):
        return (await api("GET", f"{self.name}/steps?limit=1000"))["items"]
