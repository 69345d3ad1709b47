"""A session of the OpenAI Agents SDK whose items are an actor's state."""

from __future__ import annotations

import copy

from agents import SessionABC, SessionSettings, TResponseInputItem

from ..errors import UsageError


class ActorSession(SessionABC):
    """Keeps a conversation in a list attribute of `actor`, which each turn saves or rolls back.

    The attribute needs no hint. With `list[TResponseInputItem]`, each wake would check all items.
    """

    def __init__(
        self, actor: object, attribute: str = "history", *, session_settings: SessionSettings | None = None
    ) -> None:
        if not hasattr(actor, "__dict__") or isinstance(actor, type):
            raise UsageError(f"ActorSession takes an actor, got {actor!r:.80}; write ActorSession(self)")
        if attribute.startswith("_"):
            raise UsageError(f"an actor does not save the attribute {attribute}; remove its underscore")
        # The library derives the key of the provider's prompt cache from this ID.
        self.session_id = f"{type(actor).__name__}.{attribute}"
        self.session_settings = session_settings
        self._actor, self._attribute = actor, attribute

    @property
    def _items(self) -> list[TResponseInputItem]:
        # The end of a turn can replace the list. A default on the class belongs to all actors.
        values = vars(self._actor)
        if self._attribute not in values:
            values[self._attribute] = list(getattr(self._actor, self._attribute, ()))
        items: list[TResponseInputItem] = values[self._attribute]
        return items

    async def get_items(self, limit: int | None = None) -> list[TResponseInputItem]:
        if limit is None and self.session_settings:
            limit = self.session_settings.limit
        items = self._items
        return copy.deepcopy(items if limit is None or limit < 0 else items[max(len(items) - limit, 0) :])

    async def add_items(self, items: list[TResponseInputItem]) -> None:
        self._items.extend(copy.deepcopy(items))

    async def pop_item(self) -> TResponseInputItem | None:
        return self._items.pop() if self._items else None

    async def clear_session(self) -> None:
        self._items.clear()
