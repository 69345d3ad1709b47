"""Reads a function's parameters and hints without importing `inspect`."""

from __future__ import annotations

from types import SimpleNamespace
from typing import Any, get_type_hints

from .._dual import unwrap
from .._json import restore, restore_recorded, store, untagged
from ..errors import UsageError

_CO_VARKEYWORDS = 0x08


class Signature:
    """Converts a function's arguments and result from and to JSON."""

    def __init__(self, function: Any, *, method: bool = False) -> None:
        self._function = inner = unwrap(function)
        self.name: str = getattr(inner, "__name__", type(inner).__name__)
        code = getattr(inner, "__code__", None)
        skipped = int(method or hasattr(function, "__self__"))
        self._positional: tuple[str, ...] = code.co_varnames[skipped : code.co_argcount] if code else ()
        self._takes_keywords = bool(code and (code.co_kwonlyargcount or code.co_flags & _CO_VARKEYWORDS))
        self._hints: dict[str, Any] = {}

    def hint(self, name: str) -> Any:
        """Resolve one hint, since the others may name types that only a type checker imports."""
        if name not in self._hints:
            written = getattr(self._function, "__annotations__", {}).get(name, Any)
            holder = SimpleNamespace(__annotations__={name: written})
            try:
                self._hints.update(get_type_hints(holder, getattr(self._function, "__globals__", {})))
            except (NameError, TypeError) as error:
                raise UsageError(f"cannot resolve the hint {written!r} of {self.name}: {error}") from None
        return self._hints[name]

    def bind(self, args: tuple[Any, ...], kwargs: dict[str, Any]) -> dict[str, Any]:
        """Return the arguments by name, and any further positional ones under `*`."""
        named = dict(zip(self._positional, args), **kwargs)
        if len(args) > len(self._positional):
            named["*"] = args[len(self._positional) :]
        return named

    def arguments(self, body: Any) -> dict[str, Any]:
        """Decode an object as keyword arguments, and any other value as the first argument."""
        if body is None:
            return {}
        if not isinstance(body, dict) or self._is_sole_argument(body):
            if not self._positional:
                raise TypeError(f"{self.name} takes no input, got {body!r:.80}")
            body = {self._positional[0]: body}
        return {name: self.decode(name, value) for name, value in body.items()}

    def _is_sole_argument(self, body: dict[str, Any]) -> bool:
        """Return whether an object is the only parameter's value. Its hint catches misspelled keywords."""
        if len(self._positional) != 1 or self._takes_keywords:
            return False
        name = self._positional[0]
        return bool(body.keys() - {name}) and self.hint(name) is not Any

    def decode(self, name: str, value: Any) -> Any:
        """Convert a JSON value by the hint of a parameter, or of `return`."""
        try:
            # In an argument, an unknown field may be a misspelling.
            return (restore_recorded if name == "return" else restore)(self.hint(name), value)
        except (TypeError, ValueError) as error:
            raise TypeError(f"invalid `{name}` of {self.name}: {error}") from None

    def encode(self, name: str, value: Any, *, shared: bool = True) -> Any:
        """Return the JSON value that `decode` turns back into `value`."""
        try:
            return store(self.hint(name), value, shared=shared)
        except UsageError:  # A hint that cannot be resolved fails only a reader that needs it.
            return value
        except TypeError as error:
            raise TypeError(f"invalid `{name}` of {self.name}: {error}") from None

    def encode_input(self, body: Any) -> Any:
        """Return the JSON value that `arguments` turns back into `body`."""
        if isinstance(body, dict) and not self._is_sole_argument(body):
            return {name: self.encode(name, value) for name, value in body.items()}
        plain = untagged(body)
        if not self._positional or (isinstance(plain, dict) and not self._is_sole_argument(plain)):
            # The fields of a dataclass become keyword arguments.
            return (
                self.encode_input({name: getattr(body, name) for name in plain})
                if hasattr(body, "__dataclass_fields__")
                else plain
            )
        name = self._positional[0]
        encoded = self.encode(name, body)
        return encoded if encoded == plain else {name: encoded}
