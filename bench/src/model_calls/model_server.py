"""A model server that streams its first token at once. Usage: model_server.py PORT...

It never finishes the reply to a prompt that contains `hold`.
"""

import asyncio
import json
import sys
from typing import Any

HEAD = b"HTTP/1.1 200 OK\r\nContent-Type: text/event-stream\r\nTransfer-Encoding: chunked\r\n\r\n"


def chunk(data: str) -> bytes:
    event = f"data: {data}\n\n".encode()
    return b"%x\r\n%s\r\n" % (len(event), event)


def event(**fields: Any) -> bytes:
    return chunk(json.dumps({"id": "c", "object": "chat.completion.chunk", "created": 1, "model": "gpt-4o", **fields}))


FIRST = event(choices=[{"index": 0, "delta": {"role": "assistant", "content": "token"}, "finish_reason": None}])
REST = (
    event(choices=[{"index": 0, "delta": {}, "finish_reason": "stop"}])
    + event(choices=[], usage={"prompt_tokens": 500, "completion_tokens": 1, "total_tokens": 501})
    + chunk("[DONE]")
    + b"0\r\n\r\n"
)


async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    try:
        while True:
            head = (await reader.readuntil(b"\r\n\r\n")).lower()
            body = await reader.readexactly(int(head.split(b"content-length:")[1].split()[0]))
            writer.write(HEAD + FIRST)
            if b"hold" not in body:
                # The rest must not compete with the first token.
                await asyncio.sleep(0.02)
                writer.write(REST)
    except (asyncio.IncompleteReadError, ConnectionError):
        writer.close()


async def main() -> None:
    for port in sys.argv[1:]:
        await asyncio.start_server(serve, "127.0.0.1", int(port), backlog=2048)
    print("the model server is ready", flush=True)
    await asyncio.Event().wait()


asyncio.run(main())
