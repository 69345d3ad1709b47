"""Sends one HTTP request, and reports whether a failed one can have arrived."""

from __future__ import annotations

import http.client
import socket
import ssl
import threading
import time
from contextlib import suppress
from dataclasses import dataclass
from typing import NamedTuple
from urllib.parse import urlsplit

from .replies import ErrorCode

BODY_BYTES_MAX = 8 << 20
_CONNECT_SECONDS = 10


@dataclass(eq=False)
class PeerFailure(Exception):
    """A request has failed."""

    code: ErrorCode
    message: str
    # Whether the same request may succeed later.
    is_transient: bool = False
    # Whether the peer has certainly not acted on the request.
    is_unsent: bool = False
    retry_after: float = 0


class HttpRequest(NamedTuple):
    url: str
    headers: dict[str, str]
    # A request with a body is a POST.
    body: bytes | None
    seconds: float
    ca: str | None


class HttpResponse(NamedTuple):
    status: int
    body: bytes
    location: str | None = None
    retry_after: str | None = None


class PeerNetwork:
    """The network and the clock. `prism.testing` replaces both."""

    def now(self) -> float:
        return time.time()

    def exchange(self, request: HttpRequest) -> HttpResponse:
        """Use a new connection, because a failure on an idle one would leave the request in doubt."""
        url, connection = urlsplit(request.url), _connect(request)
        wire, expired = connection.sock, threading.Event()

        def expire() -> None:
            expired.set()
            with suppress(OSError):
                socket.socket.shutdown(wire, socket.SHUT_RDWR)

        # A socket's timeout would restart with each byte.
        timer = threading.Timer(request.seconds, expire)
        timer.daemon = True
        timer.start()
        try:
            wire.settimeout(None)
            target = (url.path or "/") + (url.query and f"?{url.query}")
            method = "GET" if request.body is None else "POST"
            # A server can refuse a large request and close the connection before it has read the body.
            with suppress(ConnectionError, ssl.SSLError):
                connection.request(method, target, request.body, request.headers)
            response = connection.getresponse()
            body = response.read(BODY_BYTES_MAX + 1)
            if len(body) > BODY_BYTES_MAX:
                advice = "have the agent return large files as URLs"
                raise PeerFailure("too_large", f"the response of {url.netloc} exceeds 8 MiB; {advice}")
            if response.length or expired.is_set():
                raise ConnectionError("the response was cut off")
            header = response.getheader
            return HttpResponse(response.status, body, header("location"), header("retry-after"))
        except (OSError, http.client.HTTPException) as error:
            # The text of an `HTTPException` quotes the response.
            cause = error if isinstance(error, OSError) else type(error).__name__
            cause = f"it took more than {request.seconds:.0f}s" if expired.is_set() else cause
            raise PeerFailure("unreachable", f"no answer from {url.netloc}: {cause}", True) from None
        finally:
            timer.cancel()
            connection.close()


def _connect(request: HttpRequest) -> http.client.HTTPConnection:
    url, seconds = urlsplit(request.url), min(request.seconds, _CONNECT_SECONDS)
    if url.scheme == "https":
        connection: http.client.HTTPConnection = http.client.HTTPSConnection(
            url.netloc, timeout=seconds, context=_tls_context(request.ca)
        )
    else:
        connection = http.client.HTTPConnection(url.netloc, timeout=seconds)
    try:
        connection.connect()
    except ssl.SSLCertVerificationError as error:
        advice = "pass the file of its certificate authority as `ca`, and use a name in its certificate"
        message = f"cannot trust {url.netloc}: {error.verify_message.rstrip('.')}; {advice}"
        raise PeerFailure("untrusted", message, is_unsent=True) from None
    except OSError as error:
        message = f"cannot reach {url.netloc}: {error}; check that the agent's `network` allows it"
        raise PeerFailure("unreachable", message, is_transient=True, is_unsent=True) from None
    return connection


def _tls_context(ca: str | None) -> ssl.SSLContext:
    try:
        return ssl.create_default_context(cafile=ca)
    except OSError as error:
        message = f"cannot load the certificate authority {ca}: {error}; upload its PEM file with the agent"
        raise PeerFailure("untrusted", message, is_unsent=True) from None
