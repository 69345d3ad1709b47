"""Lists the edits that one part of a turn makes to the actor's attributes, outside its steps too."""

from __future__ import annotations

from .._json import dumps
from .attribute_records import Edit, attribute_of, lost_edit
from .attribute_watcher import AttributeWatcher, Author
from .attributes import Attributes
from .mutations import Mutations

# A shorter list is not worth compacting.
_COMPACT_BYTES_MIN = 16 << 10


class EditLog:
    """A list that grows at its end, so that a loop sends each edit once.

    A second watcher keeps the attributes' first values. Its difference replaces the list whenever that
    has doubled, so a loop that overwrites one entry needs constant space.
    """

    def __init__(self, actor: object, attributes: Attributes, block: Mutations) -> None:
        self.block = block
        self.edits: list[Edit] = []
        # The number of edits at the start of the list that Prism has.
        self.stored = 0
        self._new: list[Edit] = []
        self._older: list[Edit] = []
        self._bytes = self._compacted_bytes = 0
        self._is_abandoned = False
        self._recent = AttributeWatcher(actor, attributes, lambda edit: self._new.append(edit))
        self._whole = AttributeWatcher(actor, attributes, lambda edit: self._older.append(edit))
        for watcher in self._recent, self._whole:
            watcher.begin(block)

    def access(self, name: str, author: Author) -> None:
        """Note that code is about to use an attribute. The author `step` stands for the whole block."""
        if not self._is_abandoned:
            for watcher in self._recent, self._whole:
                watcher.access(name, author)

    def flush(self) -> list[Edit]:
        """Add the edits since the last call to the list, and return them."""
        if self._is_abandoned:
            return []
        self._recent.flush()
        new, self._new = _own(self._new), []
        self.edits += new
        self._bytes += len(dumps(new))
        return new

    def peek(self) -> list[Edit]:
        """Return the edits that `flush` would add."""
        if self._is_abandoned:
            return []
        pending = self._recent.peek()
        return _own([*self._new, *pending])

    def take(self) -> list[Edit]:
        """Return all edits, and start again from the attributes' current values."""
        self.flush()
        self._whole.flush()
        taken, self._older = self.edits, []
        self._replace([])
        return taken

    def prepend(self, edits: list[Edit]) -> None:
        """Put back the result of `take`."""
        self._older[:0] = edits
        self._replace([*edits, *self.edits])

    def add_loss(self, edit: Edit) -> None:
        """Add an edit that no compaction removes."""
        self._new.append(edit)
        self._older.append(edit)

    def compact(self, bytes_max: int, cause: str) -> None:
        """Shorten a flushed list if it is due. One that remains too large becomes a loss with `cause`."""
        if self._is_abandoned:
            return
        if self._bytes > min(bytes_max, max(_COMPACT_BYTES_MIN, 2 * self._compacted_bytes)):
            pending = self._whole.peek()
            self._replace(_own([*self._older, *pending]))
        if self.edits and self._bytes > bytes_max:
            self._is_abandoned = True
            self._replace([lost_edit(attribute_of(self.edits[-1]), cause, is_certain=True)])

    def _replace(self, edits: list[Edit]) -> None:
        self.edits, self.stored = edits, 0
        self._bytes = self._compacted_bytes = len(dumps(edits))


def _own(edits: list[Edit]) -> list[Edit]:
    """Leave out the edits of code outside the block, which a replay runs again."""
    return [edit for edit in edits if edit["kind"] != "turn" and edit.get("author") != "turn"]
