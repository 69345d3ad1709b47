"""An agent on the official A2A SDK, with a card for each binding. A message's first word selects its work.

It appends each message to outside/effects, and holds its responses while outside/silence exists.
"""

import asyncio
from pathlib import Path

import uvicorn
from a2a.helpers import new_data_part, new_task_from_user_message, new_text_message, new_text_part
from a2a.server.agent_execution import AgentExecutor
from a2a.server.request_handlers import DefaultRequestHandler
from a2a.server.routes import create_agent_card_routes, create_jsonrpc_routes, create_rest_routes
from a2a.server.tasks import InMemoryTaskStore, TaskUpdater
from a2a.types import AgentCapabilities, AgentCard, AgentInterface
from starlette.applications import Starlette
from starlette.responses import PlainTextResponse

OUTSIDE = Path("outside")


def effect(text):
    with (OUTSIDE / "effects").open("a") as file:
        print(text, file=file)


class Worker(AgentExecutor):
    async def execute(self, context, queue):
        effect(text := context.get_user_input())
        if text == "direct":
            return await queue.enqueue_event(new_text_message("at once"))
        if not context.current_task:
            await queue.enqueue_event(new_task_from_user_message(context.message))
        task = TaskUpdater(queue, context.task_id, context.context_id)
        if end := {"ask": task.requires_input, "fail": task.failed, "reject": task.reject}.get(text):
            return await end(task.new_agent_message([new_text_part("why?")]))
        await task.start_work()
        while text.startswith("hold") and not (OUTSIDE / f"{text}.released").exists():
            await asyncio.sleep(0.05)
        await task.add_artifact([new_text_part(f"did {text}"), new_data_part({"ok": True})])
        await task.complete()

    async def cancel(self, context, queue):
        effect("cancel")
        await TaskUpdater(queue, context.task_id, context.context_id).cancel()


def card(binding, path):
    url = f"http://host.prism.internal:8399{path}"
    offer = AgentInterface(url=url, protocol_binding=binding, protocol_version="1.0")
    return AgentCard(name="worker", supported_interfaces=[offer], capabilities=AgentCapabilities())


handler = DefaultRequestHandler(Worker(), InMemoryTaskStore(), card("JSONRPC", "/rpc"))
routes = Starlette(
    routes=[
        *create_agent_card_routes(card("JSONRPC", "/rpc"), card_url="/rpc/.well-known/agent-card.json"),
        *create_agent_card_routes(card("HTTP+JSON", "/rest"), card_url="/rest/.well-known/agent-card.json"),
        *create_jsonrpc_routes(handler, "/rpc"),
        *create_rest_routes(handler, path_prefix="/rest"),
    ]
)


async def app(scope, receive, send):
    async def send_unless_silent(event):
        while scope["method"] == "POST" and (OUTSIDE / "silence").exists():
            (OUTSIDE / "response.held").touch()
            await asyncio.sleep(0.05)
        await send(event)

    if (b"authorization", b"Bearer not-a-real-token") not in scope["headers"]:
        return await PlainTextResponse("no token", 401)(scope, receive, send)
    await routes(scope, receive, send_unless_silent)


uvicorn.run(app, host="127.0.0.1", port=8399, lifespan="off", access_log=False, timeout_graceful_shutdown=1)
