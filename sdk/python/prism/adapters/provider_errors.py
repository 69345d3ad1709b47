"""Classifies the errors of model providers, and sets the policies of model and tool steps.

Errors are recognized by their types and attributes, so that no provider's client is imported.
"""

from __future__ import annotations

import math
import time
from collections.abc import Iterator, Mapping
from contextlib import suppress
from datetime import timezone
from email.utils import parsedate_to_datetime

from ..agents.steps import StepPolicy

# With the default backoff, these attempts span two minutes.
MODEL_POLICY: StepPolicy = {"on_crash": "retry", "writes": False, "max_attempts": 10}
INCOMPLETE_STREAM = "the model's stream ended before its response was complete"

_QUOTA_CODES = {"insufficient_quota", "billing_error", "billing_hard_limit_reached"}
_REFUSAL_TYPES = {"ModelQuotaExceededError", "ModelRequestRejectedError"}
# The base classes of network errors in Python, httpx, aiohttp, the providers' clients and Pydantic AI.
_OUTAGE_TYPES = {
    *("ConnectionError", "TimeoutError", "gaierror"),
    *("NetworkError", "TimeoutException", "RemoteProtocolError", "ProxyError", "ClientConnectionError"),
    *("APIConnectionError", "ModelConnectionError", "ModelRequestTimeout"),
    *("ModelRateLimitError", "ModelServerError", "ModelUnavailableError"),
}
_CAUSES_MAX = 16
_DELAY_SECONDS_MAX = 86400


def tool_step_policy(*policies: StepPolicy | None) -> StepPolicy:
    """Merge an author's policies, the most specific last. A tool gets one attempt unless they allow more."""
    merged: StepPolicy = {}
    for policy in policies:
        merged.update(policy or {})
    # A crash uses up an attempt, so a tool that is safe to repeat needs several.
    merged.setdefault("max_attempts", 3 if merged.get("on_crash") == "retry" else 1)
    return merged


def is_transient(error: BaseException) -> bool:
    """Return whether an error is a rate limit, an outage or a timeout."""
    return _may_pass(error) is True


def is_permanent(error: BaseException) -> bool:
    """Return whether the provider refused the request itself. An unknown error is neither kind."""
    return _may_pass(error) is False


def retry_after(error: BaseException) -> float | None:
    """Return the seconds that the provider asked the client to wait, up to a day."""
    for cause in _causes(error):
        # With fallback models, the first one that recovers is enough.
        delays = [retry_after(member) for member in _members(cause) if not is_permanent(member)]
        delay = min(each or 0 for each in delays) if any(delays) else _requested_delay(cause)
        if delay is not None and math.isfinite(delay):
            return min(max(delay, 0), _DELAY_SECONDS_MAX)
    return None


def _may_pass(error: BaseException) -> bool | None:
    causes = list(_causes(error))
    # An exhausted quota has the status of a rate limit, and a wrapper may drop its code.
    if any(_is_quota(cause) or _type_names(cause) & _REFUSAL_TYPES for cause in causes):
        return False
    for cause in causes:
        if verdicts := {_may_pass(member) for member in _members(cause)}:
            return True if True in verdicts else None if None in verdicts else False
        if status := _status(cause):
            return status in (408, 409, 429) or status >= 500
        if _type_names(cause) & _OUTAGE_TYPES or getattr(cause, "is_retryable", None) is True:
            return True
    return None


def _causes(error: BaseException) -> Iterator[BaseException]:
    """Follow only `raise ... from`. An error inside an `except` block may be unrelated."""
    for _ in range(_CAUSES_MAX):
        yield error
        if error.__cause__ is None:
            return
        error = error.__cause__


def _members(error: BaseException) -> list[BaseException]:
    members = getattr(error, "exceptions", None)
    return [it for it in members if isinstance(it, BaseException)] if isinstance(members, tuple) else []


def _type_names(error: BaseException) -> set[str]:
    return {kind.__name__ for kind in type(error).__mro__}


def _status(error: BaseException) -> int | None:
    for owner in (error, getattr(error, "response", None)):
        for name in ("status_code", "status", "code"):
            status = getattr(owner, name, None)
            if isinstance(status, int) and 400 <= status < 600:
                return status
    return None


def _is_quota(error: BaseException) -> bool:
    body = getattr(error, "body", None)
    sources = [vars(error), body, body.get("error") if isinstance(body, dict) else None]
    codes = [source.get(name) for source in sources if isinstance(source, dict) for name in ("code", "type")]
    return any(isinstance(code, str) and code in _QUOTA_CODES for code in codes)


def _requested_delay(error: BaseException) -> float | None:
    for owner in (error, getattr(error, "response", None)):
        if isinstance(headers := getattr(owner, "headers", None), Mapping):
            values = {str(name).lower(): value for name, value in headers.items()}
            with suppress(KeyError, TypeError, ValueError):
                return float(values["retry-after-ms"]) / 1000
            with suppress(KeyError, TypeError, ValueError):
                return float(values["retry-after"])
            with suppress(KeyError, TypeError, ValueError, OverflowError):
                date = parsedate_to_datetime(values["retry-after"])
                return date.replace(tzinfo=date.tzinfo or timezone.utc).timestamp() - time.time()
    delay = getattr(error, "retry_after", None)
    return float(delay) if isinstance(delay, (int, float)) else None
