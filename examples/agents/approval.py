"""Drafts an announcement, waits for a person without a process, and publishes it to a topic."""

import prism
from model import ask


@prism.agent
def announce(news: str) -> str:
    draft = ask(f"Write a short announcement: {news}")
    decision = prism.approval("Publish this announcement?", draft, timeout="30d")
    if not decision:
        return decision.outcome
    prism.publish("announcements", draft)
    return "published"


announce.run()
