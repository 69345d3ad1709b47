"""A remote agent's address and credentials. Requests never leave the origin that the program named."""

from __future__ import annotations

import os
import re
from collections.abc import Mapping
from urllib.parse import urljoin, urlsplit

from .._json import digest
from ..errors import UsageError
from .network import HttpRequest, HttpResponse, PeerFailure, PeerNetwork

CARD_PATH = "/.well-known/agent-card.json"
_LOCAL_HOST = re.compile(r"localhost|127(\.\d+){3}|::1|host\.(prism|docker)\.internal")
_REDIRECTS_MAX = 3
_QUOTE_CHARS_MAX = 1000


def origin_of(url: str) -> tuple[str, str, int] | None:
    """Return the scheme, host and port of an HTTP URL, or `None` if it is invalid or has a login."""
    try:
        parts = urlsplit(url)
        port = parts.port or {"http": 80, "https": 443}[parts.scheme]
        (parts.hostname or "").encode("idna")
    except (KeyError, ValueError):
        return None
    is_valid = parts.scheme in ("http", "https") and "@" not in parts.netloc and re.fullmatch(r"[!-~]+", url)
    return (parts.scheme, parts.hostname, port) if is_valid and parts.hostname else None


class PeerAddress:
    """Where requests go, and the headers that they carry."""

    def __init__(
        self, url: str, endpoint: str | None, token: str | None, headers: Mapping[str, str], ca: str | None
    ) -> None:
        self.url, self.endpoint, self._ca = url.removesuffix(CARD_PATH).rstrip("/"), endpoint, ca
        self._headers = {name.lower(): value.strip() for name, value in headers.items()}
        if token is not None:
            if not token.strip():
                raise UsageError("the token is empty; check the agent's `secrets`, or leave out `token`")
            self._headers["authorization"] = f"Bearer {token.strip()}"
        for name, value in self._headers.items():
            if not (re.fullmatch(r"[a-z0-9_-]+", name) and re.fullmatch(r"[ -~]+", value)):
                raise UsageError("invalid token or header; use one line of ASCII text")
        for address in filter(None, (self.url or "/", endpoint)):
            self._check(address)

    def _check(self, url: str) -> None:
        # The error omits the URL, which may hold a credential.
        if not (origin := origin_of(url)) or re.search("[?#]", url):
            raise UsageError("invalid agent URL; use https://HOST/PATH, without a login or a query")
        is_exposed = origin[0] == "http" and not _LOCAL_HOST.fullmatch(origin[1])
        if self._headers and is_exposed and os.environ.get("PRISM_CLEAR_TEXT") != "1":
            raise UsageError(f"{url} would get the token unencrypted; use https, or set PRISM_CLEAR_TEXT=1")

    def fingerprint(self, salt: str) -> str:
        """Return a short hash that changes with the credentials."""
        return digest([salt, self._headers])[:8]

    def quote(self, text: object) -> str:
        """Prepare the peer's text for the journal and the log. A server may echo a credential."""
        quoted = str(text)
        for value in self._headers.values():
            if len(secret := value.rpartition(" ")[2]) >= 6:
                quoted = quoted.replace(secret, "***")
        return re.sub(r"[\x00-\x1f\x7f-\x9f\ud800-\udfff]+", " ", quoted[:_QUOTE_CHARS_MAX]).strip()

    def request(
        self, network: PeerNetwork, url: str, body: bytes | None, seconds: float, headers: dict[str, str]
    ) -> HttpResponse:
        """Send a request. Redirects are followed within its origin, if they keep the method."""
        origin, headers = origin_of(url), {**self._headers, **headers, "accept": "application/json"}
        if body is not None:
            headers["content-type"] = "application/json"
        for _ in range(_REDIRECTS_MAX + 1):
            response = network.exchange(HttpRequest(url, headers, body, seconds, self._ca))
            if not (300 <= response.status < 400):
                return response
            try:
                target = urljoin(url, response.location or "")
            except ValueError:
                target = ""
            is_unsent = body is None or response.status in (307, 308)
            if origin_of(target) != origin or not is_unsent:
                message = f"{self.url} redirects to {self.quote(target)}; if you trust that URL, call it"
                raise PeerFailure("untrusted", message, is_unsent=is_unsent)
            url = target
        message = f"{self.url} redirects more than {_REDIRECTS_MAX} times; check the URL"
        raise PeerFailure("refused", message, is_unsent=True)
