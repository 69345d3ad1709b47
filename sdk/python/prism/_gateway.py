"""Keep-alive connections to a server's HTTP API."""

from __future__ import annotations

import http.client
import ipaddress
import os
import socket
import ssl
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from typing import TypeVar
from urllib.parse import urlsplit

from ._dual import in_thread
from .errors import ApiError, UsageError

T = TypeVar("T")

_TIMEOUT_SECONDS = 90  # The server ends a long poll after 30 seconds.
_IDLE_MAX = 16
_PIECE_BYTES = 1 << 16


class OpenResponse:
    """A response that arrives in pieces, on a connection of its own."""

    def __init__(self, response: http.client.HTTPResponse, wire: socket.socket) -> None:
        self.status, self._response, self._wire = response.status, response, wire

    def read(self) -> bytes:
        """Wait for the next piece. Return nothing once the response has ended or broken."""
        with suppress(OSError, ValueError, http.client.HTTPException):
            return self._response.read1(_PIECE_BYTES)
        return b""

    def close(self) -> None:
        """Drop the connection. This also ends a `read` in another thread."""
        with suppress(OSError):
            socket.socket.shutdown(self._wire, socket.SHUT_RDWR)
        self._wire.close()


class GatewayTransport:
    """Sends requests with a token. The defaults are `PRISM_API`, `PRISM_TOKEN` and `PRISM_CA`."""

    def __init__(self, api: str | None, token: str | None, ca: str | None = None) -> None:
        self.address = api or os.environ.get("PRISM_API", "")
        self._url = urlsplit(self.address)
        if self._url.scheme not in ("http", "https") or not self._url.hostname:
            raise UsageError(f"invalid server address {self.address!r}; set PRISM_API to https://HOST:PORT")
        token = (token or os.environ.get("PRISM_TOKEN", "")).strip()
        if not (token and token.isascii() and token.isprintable()):
            raise UsageError("no valid token; set PRISM_TOKEN to one from `prismctl token create`")
        is_exposed = self._url.scheme == "http" and not _is_loopback(self._url.hostname)
        if is_exposed and os.environ.get("PRISM_CLEAR_TEXT") != "1":
            raise UsageError(f"{self.address} is not encrypted; use https, or set PRISM_CLEAR_TEXT=1")
        self._headers = {"Authorization": f"Bearer {token}", "Content-Type": "application/json"}
        self._tls = None
        if self._url.scheme == "https":
            self._tls = ssl.create_default_context(cafile=ca or os.environ.get("PRISM_CA") or None)
        self._idle: list[http.client.HTTPConnection] = []
        self._reached = False

    async def post(self, path: str, body: bytes) -> tuple[int, bytes]:
        """Return the response's status and body. An `OSError` means that a resend may succeed."""
        return await in_thread(lambda: self.exchange("POST", path, body, {}, lambda r: (r.status, r.read())))

    def close(self) -> None:
        """Close the idle connections."""
        with suppress(IndexError):
            while True:
                self._idle.pop().close()

    def _connection(self) -> http.client.HTTPConnection:
        try:
            return self._idle.pop()
        except IndexError:
            if self._tls:
                return http.client.HTTPSConnection(
                    self._url.netloc, timeout=_TIMEOUT_SECONDS, context=self._tls
                )
            return http.client.HTTPConnection(self._url.netloc, timeout=_TIMEOUT_SECONDS)

    def exchange(
        self,
        method: str,
        path: str,
        body: bytes | None,
        headers: dict[str, str],
        read: Callable[[http.client.HTTPResponse], T],
    ) -> T:
        """Send a request and return the value that `read` takes from the response."""
        connection = self._connection()
        with self._closed_on_error(connection):
            connection.request(method, self._url.path.rstrip("/") + path, body, self._headers | headers)
            response = connection.getresponse()
            self._reached = True
            value = read(response)
        if response.isclosed() and len(self._idle) < _IDLE_MAX:
            self._idle.append(connection)
        else:
            connection.close()
        return value

    def open(
        self, path: str, headers: dict[str, str], check: Callable[[http.client.HTTPResponse], object]
    ) -> OpenResponse:
        """Send a GET request, and return as soon as `check` has accepted the response's head."""
        connection = self._connection()
        with self._closed_on_error(connection):
            connection.request("GET", self._url.path.rstrip("/") + path, None, self._headers | headers)
            wire = connection.sock
            response = connection.getresponse()
            self._reached = True
            check(response)
        return OpenResponse(response, wire)

    @contextmanager
    def _closed_on_error(self, connection: http.client.HTTPConnection) -> Iterator[None]:
        try:
            yield
        except (OSError, http.client.HTTPException) as error:
            connection.close()
            # The other idle connections are probably closed too, and each would use up one retry.
            self.close()
            if isinstance(error, ssl.SSLCertVerificationError):
                advice = "set PRISM_CA to the file of its certificate authority"
                raise UsageError(f"cannot trust {self.address}: {error.verify_message}; {advice}") from None
            if not self._reached:
                raise ApiError("unreachable", f"cannot reach {self.address}: {error}") from None
            raise ConnectionError(error) from error
        except BaseException:
            connection.close()
            raise


def _is_loopback(host: str | None) -> bool:
    try:
        return host == "localhost" or ipaddress.ip_address(host or "").is_loopback
    except ValueError:
        return False
