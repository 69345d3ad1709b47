"""The requests of A2A 1.0, in its JSON-RPC and HTTP+JSON bindings."""

from __future__ import annotations

import json
import re
from typing import Any
from urllib.parse import quote, urlencode, urlsplit

from .._json import dumps
from ..agents.session import Json
from .network import HttpResponse, PeerFailure, PeerNetwork
from .peer import CARD_PATH, PeerAddress, origin_of
from .tasks import listed, snapshot_of_message, snapshot_of_task

# A server with this extension answers a repeated message with its first task, for at least 24 hours.
IDEMPOTENT_MESSAGES = "urn:prism:a2a:extension:idempotent-messages:v1"
REQUEST_SECONDS = 30.0
_BINDINGS = ("JSONRPC", "HTTP+JSON")
_LOOPBACK = re.compile(r"localhost|127(\.\d+){3}|0\.0\.0\.0|::1?")
_TASK_NOT_FOUND, _INTERNAL_ERROR, _INVALID_AGENT_RESPONSE = -32001, -32603, -32006
_PAGE_SIZE, _PAGES_MAX = 50, 20


def read_card(network: PeerNetwork, peer: PeerAddress, seconds: float) -> Json:
    """Return the route to the agent: its `url`, `binding` and `tenant`, and whether it `deduplicates`."""
    response = peer.request(network, peer.url + CARD_PATH, None, seconds, {"a2a-version": "1.0"})
    if response.status == 404 or (response.status < 300 and not response.body.lstrip().startswith(b"{")):
        raise PeerFailure("unsupported", f"{peer.url}{CARD_PATH} has no agent card; check the URL")
    card = _decode(peer, response)
    offers = [
        offer
        for offer in listed(card.get("supportedInterfaces"))
        if offer.get("protocolBinding") in _BINDINGS
        and str(offer.get("protocolVersion")).split(".")[0] == "1"
    ]
    if not offers:
        message = f"the card of {peer.url} offers no JSON-RPC or HTTP+JSON interface of A2A 1.0"
        raise PeerFailure("unsupported", f"{message}; upgrade that server")
    offers.sort(key=lambda offer: offer.get("url") != peer.endpoint)
    capabilities = card.get("capabilities")
    extensions = listed(capabilities.get("extensions")) if isinstance(capabilities, dict) else []
    deduplicates = any(extension.get("uri") == IDEMPOTENT_MESSAGES for extension in extensions)
    for offer in offers:
        if url := peer.endpoint or _own_url(peer, str(offer.get("url"))):
            binding, tenant = offer["protocolBinding"], str(offer.get("tenant") or "")
            return {"url": url, "binding": binding, "tenant": tenant, "deduplicates": deduplicates}
    message = f"the card of {peer.url} points to another server, {peer.quote(offers[0].get('url'))}"
    raise PeerFailure("untrusted", f"{message}; if you trust it, pass that URL as `endpoint`")


def _own_url(peer: PeerAddress, url: str) -> str | None:
    if origin_of(url) == origin_of(peer.url):
        return url
    if not (origin := origin_of(url)):
        return None
    path, listed_path = urlsplit(peer.url).path, urlsplit(url).path
    # A server that does not know its address lists loopback, as most frameworks do by default.
    if not path and _LOOPBACK.fullmatch(origin[1]):
        return peer.url + listed_path
    # A server with several addresses lists its public one, where a proxy may add a prefix to the path.
    return peer.url if path and listed_path.rstrip("/").endswith(path) else None


class PeerClient:
    """Sends requests along a route. Each returns a snapshot of the task."""

    def __init__(self, network: PeerNetwork, peer: PeerAddress, route: Json, seconds: float) -> None:
        self._network, self._peer, self._route, self._seconds = network, peer, route, seconds

    def send(self, message: Json) -> Json:
        params = {"message": message, "configuration": {"returnImmediately": True, "historyLength": 0}}
        result = self._call("SendMessage", "/message:send", params)
        if "message" in result:
            return snapshot_of_message(self._peer.url, result["message"])
        return snapshot_of_task(self._peer.url, result.get("task"))

    def get(self, task: str) -> Json:
        return snapshot_of_task(self._peer.url, self._get(task, {"historyLength": 0}))

    def cancel(self, task: str) -> Json:
        """A task that can no longer be cancelled is returned as it is."""
        try:
            result = self._call("CancelTask", f"/tasks/{quote(task, safe='')}:cancel", {"id": task})
        except PeerFailure as failure:
            if failure.code != "refused" or failure.is_transient:
                raise
            return self.get(task)
        return snapshot_of_task(self._peer.url, result)

    def find(self, message: Json) -> str | None:
        """Return the task whose history has the message. `None` does not prove that it never arrived."""
        params: Json = {"pageSize": _PAGE_SIZE}
        if "contextId" in message:
            params["contextId"] = message["contextId"]
        for _ in range(_PAGES_MAX):
            if "taskId" in message:
                page: Json = {"tasks": [self._get(message["taskId"], {})]}
            else:
                page = self._call("ListTasks", "/tasks", params)
            for task in listed(page.get("tasks")):
                if any(it.get("messageId") == message["messageId"] for it in listed(task.get("history"))):
                    return str(snapshot_of_task(self._peer.url, task)["task"])
            if not page.get("nextPageToken"):
                break
            params["pageToken"] = page["nextPageToken"]
        return None

    def _get(self, task: str, params: Json) -> Json:
        return self._call("GetTask", f"/tasks/{quote(task, safe='')}", {"id": task, **params})

    def _call(self, method: str, path: str, params: Json) -> Json:
        peer, url, tenant = self._peer, self._route["url"], self._route["tenant"]
        headers, body = {"a2a-version": "1.0"}, None
        if self._route["deduplicates"]:
            headers["a2a-extensions"] = IDEMPOTENT_MESSAGES
        if is_rpc := self._route["binding"] == "JSONRPC":
            params = {**params, "tenant": tenant} if tenant else params
            body = dumps({"jsonrpc": "2.0", "id": 1, "method": method, "params": params})
        else:
            url = url.rstrip("/") + (tenant and f"/{quote(tenant, safe='')}") + path
            if method in ("SendMessage", "CancelTask"):
                body = dumps(params)
            elif query := urlencode({name: value for name, value in params.items() if name != "id"}):
                url += f"?{query}"
        reply = _decode(peer, peer.request(self._network, url, body, self._seconds, headers))
        if not isinstance(result := reply.get("result") if is_rpc else reply, dict):
            raise PeerFailure("unreachable", f"{peer.url} sent no result for {method}", is_transient=True)
        return result


def _decode(peer: PeerAddress, response: HttpResponse) -> Json:
    """Return the response's JSON object, or raise its error."""
    try:
        reply: Any = json.loads(response.body)
    except (ValueError, RecursionError):
        reply = None
    status, error = response.status, reply.get("error") if isinstance(reply, dict) else None
    if status < 300 and isinstance(reply, dict) and not error:
        return reply
    if status < 300 and not error:
        raise PeerFailure("unreachable", f"{peer.url} sent no JSON object", is_transient=True)
    error = error if isinstance(error, dict) else reply if isinstance(reply, dict) else {}
    text = peer.quote(error.get("message") or response.body.decode(errors="replace"))
    message = f"{peer.url} answered with {f'HTTP {status}' if status >= 300 else 'an error'}: {text}"
    reasons = [detail.get("reason") for detail in listed(error.get("details"))]
    wait = (response.retry_after or "").strip()
    retry_after = int(wait) if wait.isdecimal() and len(wait) < 10 else 0
    if status in (401, 403):
        raise PeerFailure("denied", f"{message}; check the token and the network rules", is_unsent=True)
    if status in (408, 429):
        raise PeerFailure("unreachable", message, True, True, retry_after)
    # A proxy also sends these after the server has received the request.
    if status > 501:
        raise PeerFailure("unreachable", message, True, False, retry_after)
    if status == 500 or error.get("code") in (_INTERNAL_ERROR, _INVALID_AGENT_RESPONSE):
        raise PeerFailure("peer_error", message, is_transient=True)
    if error.get("code") == _TASK_NOT_FOUND or "TASK_NOT_FOUND" in reasons:
        raise PeerFailure("task_not_found", message, is_unsent=True)
    raise PeerFailure("too_large" if status == 413 else "refused", message, is_unsent=True)
