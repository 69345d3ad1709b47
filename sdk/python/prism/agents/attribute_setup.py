"""Notices that a replay has counted a change twice, because it ran the steps before a fiber's loop again.

Without a marker, a replay assumes that its first step belongs to the loop. The head after the next stash
then shows which step really starts an iteration.
"""

from __future__ import annotations

from dataclasses import dataclass, field

from .attribute_heads import summarize_call, summarize_step


@dataclass
class SetupCheck:
    """The part of a stash's header that tells such setup steps from the loop."""

    # The summary of the block's first step, and an attribute that changed between it and the first stash.
    first_step: str = ""
    attribute: str | None = None
    # The later calls that preceded every such change. If the loop starts with one, the setup changed nothing.
    safe_calls: list[str] = field(default_factory=list)
    # The calls that have started an iteration, and the one that a replay has assumed to do so.
    loop_calls: list[str] = field(default_factory=list)
    assumed: str | None = None

    def summarize(self, step: str) -> str:
        """Summarize a call by its function. Only the first step's summary covers the arguments too."""
        return self.first_step if summarize_step(step) == self.first_step else summarize_call(step)

    def is_unproven(self, call: str) -> bool:
        """Return whether a call may be a setup step that a change follows."""
        has_safe_loop = any(it in self.safe_calls for it in self.loop_calls)
        return bool(self.attribute) and call not in self.loop_calls and not has_safe_loop

    def note_loop_call(self, call: str) -> str | None:
        """Note the call that followed a stash, and return the attribute that a replay has miscounted."""
        assumed, self.assumed = self.assumed, None
        if call not in self.loop_calls:
            self.loop_calls.append(call)
        return self.attribute if assumed not in (None, call) and call not in self.safe_calls else None
