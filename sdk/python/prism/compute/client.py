"""Sends API requests, with retries and idempotency keys."""

from __future__ import annotations

import dataclasses
import json
import os
import time
import uuid
from collections.abc import Callable, Iterator
from http.client import HTTPResponse
from typing import TYPE_CHECKING, Any, TypeVar
from urllib.parse import urlencode, urlsplit

from .._dual import in_thread, pause
from .._gateway import GatewayTransport, OpenResponse
from .._json import dumps
from ..errors import ApiError, UsageError
from .contexts import load_context

if TYPE_CHECKING:
    from .agents import RemoteAgent

T = TypeVar("T")

BODY_MAX = 1 << 20  # The limit for command input and channel writes.
_RETRY_DELAYS = (0, 0.1, 0.5, 1, 2, 4, 8, 15, 15, 15)
POLL_SECONDS = 30


class _RetryableError(ApiError):
    """The same request may succeed later."""


class _NotAppliedError(_RetryableError):
    """The request has had no effect, so even one that must not repeat can be sent again."""


class Client:
    """A connection to a cluster. The defaults are the variables and the current context of `prismctl`."""

    def __init__(
        self,
        api: str | None = None,
        token: str | None = None,
        *,
        context: str | None = None,
        namespace: str | None = None,
        ca: str | None = None,
    ) -> None:
        variable = os.environ.get
        api = api or (None if context else variable("PRISM_API"))
        # A context's token must not go to another address.
        saved = {"api": api} if api else load_context(context or variable("PRISM_CONTEXT"))
        token = token or (None if context else variable("PRISM_TOKEN")) or saved.get("token")
        ca = ca or variable("PRISM_CA") or saved.get("ca")
        self.namespace = namespace or variable("PRISM_NAMESPACE") or saved.get("namespace")
        self._transport = GatewayTransport(saved["api"], token, ca)
        url = urlsplit(saved["api"])
        if url.scheme == "https" and not ca and (variable("PRISM_PIN") or saved.get("pin")):
            raise UsageError("Python cannot verify a key pin; set PRISM_CA to the cluster's root certificate")

    def agent(self, name: str) -> RemoteAgent:
        """Return a handle for an agent. The first message or call to a new `TYPE/KEY` creates it."""
        from .agents import RemoteAgent

        return RemoteAgent(name, self)

    async def call(self, method: str, route: str, body: Any = None, /, **query: Any) -> Any:
        """Send JSON or bytes to a route under `/api/v1`, and return the decoded response."""
        return await self.stream(method, route, body, _decoded, **query)

    async def download(self, route: str, /, **query: Any) -> bytes:
        """Return the body of a GET request."""
        return await self.stream("GET", route, None, HTTPResponse.read, **query)

    async def stream(
        self,
        method: str,
        route: str,
        body: Any,
        read: Callable[[HTTPResponse], T],
        /,
        **query: Any,
    ) -> T:
        """Send a request and pass the response to `read`. A retry calls `read` again.

        The option `idempotency_key` replaces the random key that all attempts share.
        """
        key = query.pop("idempotency_key", None) or uuid.uuid4().hex
        path, headers = self._path(route, query), {} if method == "GET" else {"Idempotency-Key": key}
        if isinstance(body, bytes):
            headers["Content-Type"] = "application/octet-stream"
        elif body is not None:
            body = dumps(body)
        return await self._with_retries(
            lambda: self._transport.exchange(method, path, body, headers, lambda r: read(_checked(r)))
        )

    async def send_input(self, route: str, data: bytes, position: str, *, eof: bool) -> None:
        """Write one chunk to an exec. Its node recognises a resent chunk by `position`."""
        headers = {"Content-Type": "application/octet-stream", "X-Prism-Input-Position": position}
        query = {"eof": eof}

        def attempt() -> Any:
            try:
                path = self._path(route, query)
                return self._transport.exchange("POST", path, data, headers, _checked_and_decoded)
            except (ConnectionError, _RetryableError) as error:
                if not isinstance(error, _NotAppliedError):
                    query["resent"] = True
                raise

        await self._with_retries(attempt)

    async def post_once(self, route: str, body: Any) -> None:
        """Send a request that a new leader would not recognise, and so must not follow a lost response."""

        def attempt() -> Any:
            self._transport.close()  # The server may have closed an idle connection.
            try:
                return self._transport.exchange("POST", path, dumps(body), headers, _checked_and_decoded)
            except _NotAppliedError:
                raise
            except (ConnectionError, _RetryableError) as error:
                reason = error.reason if isinstance(error, ApiError) else "unreachable"
                raise ApiError(reason, f"the request may or may not have taken effect: {error}") from None

        path, headers = self._path(route, {}), {"Idempotency-Key": uuid.uuid4().hex}
        await self._with_retries(attempt)

    async def open(self, route: str, headers: dict[str, str], /, **query: Any) -> OpenResponse:
        """Start a GET request whose body the caller reads in pieces."""
        path = self._path(route, query)
        return await self._with_retries(lambda: self._transport.open(path, headers, _checked))

    def _path(self, route: str, query: dict[str, Any]) -> str:
        query = {"namespace": self.namespace, **query}
        pairs = {k: json.dumps(v) if isinstance(v, bool) else v for k, v in query.items() if v is not None}
        return f"/api/v1/{route}?{urlencode(pairs)}"

    async def _with_retries(self, request: Callable[[], T]) -> T:
        def attempt() -> T:
            try:
                return request()
            except ConnectionError as error:
                raise _RetryableError("unreachable", f"lost {self._transport.address}: {error}") from None

        delays = iter(_RETRY_DELAYS)
        while True:
            started = time.monotonic()
            try:
                return await in_thread(attempt)
            except _RetryableError as error:
                if time.monotonic() - started > 120:
                    delays = iter(_RETRY_DELAYS)  # A stream worked for longer than any timeout.
                delay = next(delays, None)
                if delay is None:
                    raise ApiError(error.reason, error.message, error.status, error.cause) from None
            await pause(delay)

    async def wait(self, route: str, done: Callable[[Any], bool], timeout: float | None) -> Any:
        """Long-poll a resource until `done` accepts it. Raises `TimeoutError`."""
        deadline = time.monotonic() + (float("inf") if timeout is None else timeout)
        while True:
            seconds = max(0.001, min(POLL_SECONDS, deadline - time.monotonic()))
            view = await self.call("GET", route, wait=f"{round(seconds * 1000)}ms")
            if done(view):
                return view
            if time.monotonic() >= deadline:
                raise TimeoutError(f"{route} is {view.get('status', 'running').lower()} after {timeout} s")
            await pause(0.05)


def json_lines(response: HTTPResponse) -> Iterator[Any]:
    """Decode JSON lines. Unlike `readline`, `read1` reports a stream that was cut off."""
    rest = b""
    while chunk := response.read1(BODY_MAX):
        *lines, rest = (rest + chunk).split(b"\n")
        yield from (json.loads(line) for line in lines if line.strip())


def from_view(kind: type[T], view: dict[str, Any]) -> T:
    """Build a dataclass from a response, which may have more fields."""
    fields = dataclasses.fields(kind)  # type: ignore[arg-type]
    return kind(**{field.name: view.get(field.name) for field in fields})


def _checked(response: HTTPResponse) -> HTTPResponse:
    if response.status < 300:
        return response
    raise _refusal(response.status, response.read(BODY_MAX))


def _decoded(response: HTTPResponse) -> Any:
    text = response.read()
    view = json.loads(text or b"null")
    # Behind a proxy, a long wait sends status 200 before its outcome is known.
    if isinstance(view, dict) and view.keys() >= {"code", "message", "retryable"}:
        raise _refusal(response.status, text)
    return view


def _checked_and_decoded(response: HTTPResponse) -> Any:
    return _decoded(_checked(response))


def _refusal(status: int, text: bytes) -> ApiError:
    cause = outcome = None
    try:
        error = json.loads(text)
        cause, outcome = error.get("cause"), error.get("outcome")
        reason, message, retry = error.get("reason") or error["code"], error["message"], error["retryable"]
    except (ValueError, KeyError, AttributeError):
        reason, message, retry = f"http_{status}", text[:200].decode(errors="replace"), True
    if not (retry and status in (200, 429, 502, 503, 504)):
        return ApiError(reason, message, status, cause)
    kind = _NotAppliedError if outcome == "not_applied" else _RetryableError
    return kind(reason, message, status, cause)
