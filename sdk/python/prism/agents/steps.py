"""The `step` decorator, and the calls that belong inside a step."""

from __future__ import annotations

import functools
import sys
from collections.abc import Callable, Collection
from typing import TYPE_CHECKING, Any, Literal, TypedDict, TypeVar, overload

from .._dual import Operation, block, is_async
from ..errors import UsageError
from .attempt import Attempt, StepProgress, run_step
from .functions import declare, define
from .plain_steps import RequestEncoder, is_plain, run_plain
from .policy import Backoff, Duration
from .previews import preview
from .scope import PROGRAM_PACKAGES, Scope, current
from .session import Json, Session
from .signature import Signature

if TYPE_CHECKING:
    from typing_extensions import Unpack

F = TypeVar("F", bound=Callable[..., Any])
# A character takes up to six bytes in JSON, so a whole stream may not fit in one request.
_STREAM_PIECE_CHARS = 1 << 20


class StepPolicy(TypedDict, total=False):
    """The options of `step` that Prism enforces."""

    on_crash: Literal["park", "retry"]
    max_attempts: int
    writes: bool
    timeout: Duration
    backoff: Backoff
    on_exhausted: Literal["park", "raise"]


class StepOptions(StepPolicy, total=False):
    """All options of `step`."""

    name: str
    preview: bool
    ignore: Collection[str]
    retry_on: tuple[type[Exception], ...]


@overload
def step(function: F, /, **options: Unpack[StepOptions]) -> F: ...
@overload
def step(**options: Unpack[StepOptions]) -> Callable[[F], F]: ...
def step(function: Any = None, /, **options: Unpack[StepOptions]) -> Any:
    """Record each call of a plain or async function, so that a replay returns its result.

    The result passes through JSON and is rebuilt from the return hint, also on the first run.

    Args:
        on_crash: If the process dies during the step, `park` the agent (default) or `retry`.
        max_attempts: The number of attempts. Default: 3.
        on_exhausted: After the last attempt, `park` the agent (default) or `raise` `StepFailed`.
        backoff: The delay between attempts: `initial`, `max` and `factor`.
        timeout: The limit for one attempt, which is repeated only with `on_crash="retry"`.
        preview: Whether the journal shows the start of the arguments. Default: true.
        retry_on: Exceptions that cause another attempt; others raise `StepFailed`. Default: all.
        writes: Whether the step changes the agent's directory. Such steps run one at a time, so
            that a crash undoes their partial writes. Default: detected.
        name: A fixed name. Other arguments then park the agent instead of starting a new step.
        ignore: Parameters that do not identify the step, such as a client or `self`.
    """
    if unknown := options.keys() - StepOptions.__annotations__.keys():
        raise TypeError(f"step() has no option {min(unknown)!r}")
    if function is None:
        return functools.partial(step, **options)
    if not callable(function) or isinstance(function, functools.partial):
        raise TypeError(f"step() takes a function and keyword options, got {function!r}")
    signature, asynchronous = Signature(function), is_async(function)
    name, ignore = options.pop("name", None), options.pop("ignore", ())
    retry_on = options.pop("retry_on", (Exception,))
    previewed = options.pop("preview", True)
    requests = RequestEncoder()
    define(signature.name, name)
    PROGRAM_PACKAGES.add(str(getattr(function, "__module__", "")).partition(".")[0])

    def encode(value: Any) -> Any:
        return signature.encode("return", value, shared=False)

    def retries(error: Exception) -> bool:
        return isinstance(error, retry_on)

    async def run(
        scope: Scope, request: Json, inputs: Json, body: Callable[[], Any], begun: StepProgress | None = None
    ) -> Any:
        signature.hint("return")  # A bad hint must fail before the effect.
        result = await run_step(scope, request, body, retries, encode, inputs, code=function, progress=begun)
        return signature.decode("return", result)

    # Not `async def`: the calling task names the step, before `gather` or `wait_for` moves it to another.
    @functools.wraps(function)
    def wrapper(*args: Any, **kwargs: Any) -> Any:
        scope, inputs = current(), signature.bind(args, kwargs)
        for parameter in ignore:
            inputs.pop(parameter, None)
        try:
            request = scope.request(signature.name, inputs, name)
        except (TypeError, ValueError) as error:
            advice = "list the parameter in `ignore` if it does not identify the step"
            raise UsageError(f"invalid argument of step {signature.name}: {error}; {advice}") from None
        request.update(scope.step_defaults, **options)
        if request["name"] not in scope.session.history.sequences:
            request["preview"] = preview(inputs) if previewed else ""
        declare(scope.session, request)
        body, begun = functools.partial(function, *args, **kwargs), None
        if not asynchronous and is_plain(scope, request, inputs):
            signature.hint("return")
            if type(begun := run_plain(scope, request, requests, body, encode)) is not StepProgress:
                return signature.decode("return", begun)
        work = run(scope, request, inputs, body, begun)
        return work if asynchronous else block(work)

    if asynchronous and sys.version_info >= (3, 12):
        import inspect

        inspect.markcoroutinefunction(wrapper)
    return wrapper


def current_step() -> Attempt:
    """Return the attempt of the step that the calling code runs in."""
    if attempt := current().attempt:
        return attempt
    raise UsageError("no step is running; move this call into a function with @prism.step")


def report_usage(*, tokens: int = 0, cost: float = 0) -> None:
    """Charge the agent's budget when the current attempt ends, even if it fails."""
    if tokens < 0 or not 0 <= cost < float("inf"):
        raise UsageError(f"usage must be finite and not negative, got tokens={tokens} and cost={cost}")
    attempt = current_step()
    attempt.tokens += int(tokens)
    attempt.cost += float(cost)


@Operation
async def stream(text: str) -> None:
    """Append to the current step's live output, one call at a time. External agents have no streams."""
    attempt, session = current_step(), current().session
    if session.external:
        raise UsageError("an external agent cannot stream; print the text instead")
    attempt.relays = False
    if text and attempt.relayed.startswith(text):
        # An adapter saw this token of a model first.
        attempt.relayed = attempt.relayed[len(text) :]
    else:
        attempt.relayed = ""
        await append(session, attempt, text)


async def append(session: Session, attempt: Attempt, text: str) -> None:
    """Add text to an attempt's stream."""
    for start in range(0, len(text) or 1, _STREAM_PIECE_CHARS):
        piece, offset = text[start : start + _STREAM_PIECE_CHARS], attempt.streamed_bytes
        attempt.streamed_bytes += len(piece.encode())
        await session.call(
            "stream", {"step": attempt.name, "attempt": attempt.number, "offset": offset, "text": piece}
        )
