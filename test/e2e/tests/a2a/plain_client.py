"""Uses the agent with plain HTTP, and checks what each token may do."""

import json
import os
from typing import Any
from urllib.error import HTTPError
from urllib.request import Request, urlopen

URL, ADA, BOB = (os.environ[name] for name in ("AGENT_URL", "ADA_TOKEN", "BOB_TOKEN"))


def post(token: str, method: str, **params: Any) -> tuple[int, bytes]:
    headers = {"Authorization": f"Bearer {token}", "A2A-Version": "1.0", "Content-Type": "application/json"}
    body = json.dumps({"jsonrpc": "2.0", "id": 1, "method": method, "params": params}).encode()
    try:
        with urlopen(Request(URL, body, headers), timeout=90) as response:
            return response.status, response.read()
    except HTTPError as error:
        return error.code, error.read()


def result(token: str, method: str, **params: Any) -> Any:
    response = json.loads(post(token, method, **params)[1])
    assert "result" in response, response
    return response["result"]


def error_code(token: str, method: str, **params: Any) -> Any:
    return json.loads(post(token, method, **params)[1])["error"]["code"]


def message(text: str, **fields: str) -> dict[str, Any]:
    return {"messageId": text, "role": "ROLE_USER", "parts": [{"text": text}], **fields}


def send(token: str, text: str, **fields: str) -> Any:
    return result(token, "SendMessage", message=message(text, **fields))["task"]


def reply(task: Any) -> Any:
    assert task["status"]["state"] == "TASK_STATE_COMPLETED", task
    return task["artifacts"][0]["parts"][0]["text"]


def check_card() -> None:
    with urlopen(f"{URL}/.well-known/agent-card.json", timeout=90) as response:
        card = json.load(response)
    assert card["supportedInterfaces"][0]["url"] == URL, card
    assert card["description"] == "Answers questions", card
    assert [skill["id"] for skill in card["skills"]] == ["add", "chat"], card
    assert card["skills"][0]["description"] == "Add two numbers.", card
    assert post("wrong", "ListTasks")[0] == 401


def check_callers_are_separate() -> None:
    first = send(ADA, "hello", contextId="shared")
    assert reply(first) == "hello #1"
    assert send(ADA, "hello", contextId="shared")["id"] == first["id"]
    # Task IDs are scoped to a caller, so only a message that Bob never sends has an ID that he lacks.
    private = send(ADA, "again", contextId="shared")
    assert reply(private) == "again #2"
    assert reply(send(BOB, "hello", contextId="shared")) == "hello #1"
    for method in ("GetTask", "CancelTask", "SubscribeToTask"):
        assert error_code(BOB, method, id=private["id"]) == -32001, method
    assert error_code(BOB, "SendMessage", message=message("approve", taskId=private["id"])) == -32001
    assert [result(token, "ListTasks")["totalSize"] for token in (ADA, BOB)] == [2, 1]


def check_approving_needs_the_right() -> None:
    refused = send(BOB, "refund bob", contextId="shared")
    assert post(BOB, "SendMessage", message=message("approve", taskId=refused["id"]))[0] == 403
    assert result(BOB, "GetTask", id=refused["id"])["status"]["state"] == "TASK_STATE_INPUT_REQUIRED"
    assert result(BOB, "CancelTask", id=refused["id"])["status"]["state"] == "TASK_STATE_CANCELED"

    waiting = send(ADA, "refund ada", contextId="shared")
    stream = post(ADA, "SendStreamingMessage", message=message("approve", taskId=waiting["id"]))[1]
    assert b"TASK_STATE_COMPLETED" in stream.rsplit(b"data:", 1)[1], stream
    assert reply(send(ADA, "approve", taskId=waiting["id"])) == "refunded"
    assert error_code(ADA, "SendMessage", message=message("more", taskId=waiting["id"])) == -32004


check_callers_are_separate()
check_card()
check_approving_needs_the_right()
