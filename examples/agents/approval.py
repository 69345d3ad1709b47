"""Drafts an announcement, waits for a person without a process, and publishes it to a topic."""

import prism
from model import ask


@prism.agent
def announce(news: str) -> str:
    # An upgrade that edits the prompt must not replace a draft that is waiting for its approval.
    prompt = prism.pin("prompt", "Write a short announcement")
    draft = ask(f"{prompt}: {news}")
    decision = prism.approval("Publish this announcement?", draft, timeout="30d")
    if not decision:
        return decision.outcome
    prism.publish("announcements", draft)
    return "published"


announce.run()
