"""Uses the agent with the official Python client. The argument names the function to run."""

import asyncio
import os
import sys
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import aclosing
from pathlib import Path
from typing import Any
from uuid import uuid4

import httpx
from a2a.client import Client, ClientConfig, create_client
from a2a.types import (
    CancelTaskRequest,
    GetTaskRequest,
    ListTasksRequest,
    SendMessageRequest,
    StreamResponse,
    SubscribeToTaskRequest,
    Task,
    TaskState,
)
from a2a.utils.errors import TaskNotCancelableError, TaskNotFoundError, UnsupportedOperationError
from google.protobuf.json_format import MessageToDict, ParseDict  # type: ignore[import-untyped]


async def connect(*, streaming: bool, polling: bool = False) -> Client:
    http = httpx.AsyncClient(headers={"Authorization": f"Bearer {os.environ['ADA_TOKEN']}"}, timeout=90)
    config = ClientConfig(httpx_client=http, streaming=streaming, polling=polling)
    return await create_client(os.environ["AGENT_URL"], config)


def request(content: object, **fields: object) -> SendMessageRequest:
    part = {"text": content} if isinstance(content, str) else {"data": content}
    message = {"messageId": str(uuid4()), "role": "ROLE_USER", "parts": [part], "contextId": "talk", **fields}
    parsed: SendMessageRequest = ParseDict({"message": message}, SendMessageRequest())
    return parsed


async def send(client: Client, message: SendMessageRequest) -> Task:
    (event,) = [event async for event in client.send_message(message)]
    return event.task


def reply(task: Task) -> str:
    assert task.status.state == TaskState.TASK_STATE_COMPLETED, task
    return str(task.artifacts[0].parts[0].text)


async def follow(events: AsyncIterator[StreamResponse], on_text: Callable[[], object] = bool) -> tuple[str, str]:
    """Return the task's ID and the artifact's text. The stream must run from a snapshot to completion."""
    task, text, state = (await anext(events)).task, "", None
    assert task.id
    async for event in events:
        state = event.status_update.status.state
        if event.HasField("artifact_update"):
            update = event.artifact_update
            text = (text if update.append else "") + update.artifact.parts[0].text
            on_text()
    assert state == TaskState.TASK_STATE_COMPLETED, state
    return task.id, text


async def leave_after_text(client: Client, text: str) -> str:
    async with aclosing(client.send_message(request(text))) as events:  # type: ignore[type-var]
        async for event in events:
            if event.HasField("artifact_update"):
                return event.artifact_update.task_id
    raise AssertionError("the stream had no text")


async def raises(kind: type[Exception], call: Awaitable[object]) -> None:
    try:
        await call
    except kind:
        return
    raise AssertionError(f"expected {kind.__name__}")


def release(name: str) -> None:
    Path(f"outside/{name}.released").touch()


async def check_messages(client: Client) -> None:
    first = await send(client, request("hello"))
    assert reply(first) == "hello #1"
    assert (await client.get_task(GetTaskRequest(id=first.id))).artifacts == first.artifacts
    assert first.history[0].parts[0].text == "hello"
    fresh = await send(client, request("hello", contextId=""))
    assert reply(fresh) == "hello #1" and fresh.context_id not in ("", "talk")

    failed = await send(client, request("fail"))
    assert failed.status.state == TaskState.TASK_STATE_FAILED
    assert failed.status.message.parts[0].text == "ValueError: we have no unicorns", failed
    added = await send(client, request({"left": 2, "right": 3}, metadata={"skill": "add"}))
    assert MessageToDict(added.artifacts[0].parts[0].data) == {"sum": 5}, added

    page = await client.list_tasks(ListTasksRequest(context_id="talk", page_size=2))
    assert ([task.id for task in page.tasks], page.total_size) == ([added.id, failed.id], 3), page
    page = await client.list_tasks(ListTasksRequest(context_id="talk", page_token=page.next_page_token))
    assert ([task.id for task in page.tasks], page.next_page_token) == ([first.id], ""), page

    await raises(TaskNotFoundError, client.get_task(GetTaskRequest(id="unknown")))
    await raises(TaskNotCancelableError, client.cancel_task(CancelTaskRequest(id=first.id)))
    await raises(UnsupportedOperationError, send(client, request("more", taskId=first.id)))


async def check_streams(client: Client) -> None:
    task, text = await follow(client.send_message(request("slow streamed")), lambda: release("streamed"))
    assert text == "one two", text
    await raises(UnsupportedOperationError, anext(client.subscribe(SubscribeToTaskRequest(id=task))))

    # The work continues after its sender has left, and two subscribers see the same events.
    task = await leave_after_text(client, "slow left")
    streams = [client.subscribe(SubscribeToTaskRequest(id=task)) for _ in range(2)]
    seen = [[await anext(stream), await anext(stream)] for stream in streams]
    release("left")
    for events, stream in zip(seen, streams):
        events += [event async for event in stream]
    assert seen[0] == seen[1], seen
    assert seen[0][-1].status_update.status.state == TaskState.TASK_STATE_COMPLETED

    task = await leave_after_text(client, "slow cancelled")
    assert (await client.cancel_task(CancelTaskRequest(id=task))).status.state == TaskState.TASK_STATE_CANCELED
    # The step was never released, so only a stopped turn lets the context serve this message.
    assert (await follow(client.send_message(request("next"))))[1].startswith("next #")


async def check_approvals(client: Client, streaming: Client) -> None:
    events = [event async for event in streaming.send_message(request("refund approved"))]
    question = events[-1].status_update.status
    assert question.state == TaskState.TASK_STATE_INPUT_REQUIRED
    assert question.message.parts[0].text == "Refund 7?"
    assert MessageToDict(question.message.parts[1].data)["details"] == {"amount": 7}
    done = await send(client, request({"approve": True}, taskId=events[0].task.id))
    assert (done.id, reply(done)) == (events[0].task.id, "refunded")

    waiting = await send(client, request("refund denied"))
    assert reply(await send(client, request("only half", taskId=waiting.id))) == "denied: only half"


async def operations() -> None:
    client, streaming = await connect(streaming=False), await connect(streaming=True)
    await check_messages(client)
    await check_streams(streaming)
    await check_approvals(client, streaming)
    started = await send(await connect(streaming=False, polling=True), request("slow polled"))
    assert started.status.state in (TaskState.TASK_STATE_SUBMITTED, TaskState.TASK_STATE_WORKING), started
    events = streaming.subscribe(SubscribeToTaskRequest(id=started.id))
    assert await follow(events, lambda: release("polled")) == (started.id, "one two")


async def failures() -> None:
    client, streaming = await connect(streaming=False), await connect(streaming=True)
    tasks = []
    for name in ("worker", "leader"):
        # The two requests have one message, so they share a task.
        message = request(f"slow {name}")
        following = follow(streaming.send_message(message), Path(f"{name}.ready").touch)
        streamed, blocked = await asyncio.gather(following, send(client, message))
        assert streamed == (blocked.id, "one two") and reply(blocked) == "one two", (streamed, blocked)
        tasks.append(blocked.id)

    waiting = await send(client, request("refund restart"))
    Path("restart.ready").touch()
    async with asyncio.timeout(120):
        while not Path("restart.done").exists():
            await asyncio.sleep(0.1)
    events = streaming.subscribe(SubscribeToTaskRequest(id=waiting.id))
    assert (await anext(events)).task.status == waiting.status
    assert reply(await send(client, request("approve", taskId=waiting.id))) == "refunded"
    assert [event async for event in events][-1].status_update.status.state == TaskState.TASK_STATE_COMPLETED
    for task in tasks:
        assert reply(await client.get_task(GetTaskRequest(id=task))) == "one two"


CASES: dict[str, Callable[[], Any]] = {"operations": operations, "failures": failures}
asyncio.run(asyncio.wait_for(CASES[sys.argv[1]](), 300))
