"""Handles numbered messages with an outside effect and a SQLite write, in constant space."""

import contextlib
import http.client
import os
import time
import urllib.request

import prism


def report(*words: object) -> int:
    """Sends a request to the harness until it arrives, and returns the harness's receipt."""
    path = "/".join(str(word) for word in (os.environ["PRISM_AGENT"], *words))
    while True:
        with contextlib.suppress(OSError, ValueError, http.client.HTTPException):
            with urllib.request.urlopen(f"{os.environ['EFFECTS_URL']}/{path}", timeout=5) as response:
                return int(response.read())
        time.sleep(0.5)


@prism.step(on_crash="retry", max_attempts=100)
def act(turn: int, message: int) -> int:
    return report("act", turn, message)


@prism.step(on_crash="retry", max_attempts=100, writes=True)
def record(turn: int, receipt: int) -> None:
    # Shows the harness which attempt of `act` completed.
    report("confirm", turn, receipt)
    with prism.db() as db:
        db.execute("CREATE TABLE IF NOT EXISTS totals (id PRIMARY KEY, turns, receipts)")
        db.execute("INSERT OR IGNORE INTO totals VALUES (0, 0, 0)")
        # Not idempotent, so a lost or repeated write changes the totals.
        db.execute("UPDATE totals SET turns = turns + 1, receipts = receipts + ?", (receipt,))


@prism.step(on_crash="retry", max_attempts=100)
def read_totals() -> list[int]:
    with prism.db() as db:
        return list(db.execute("SELECT turns, receipts FROM totals").fetchone())


@prism.agent
def main() -> dict[str, list[int]]:
    with prism.fiber("messages", [0, 0], hint=list[int]) as messages:
        turn, receipts = messages.state
        while (message := prism.receive().body) != "stop":
            receipt = act(turn, message)
            record(turn, receipt)
            turn, receipts = turn + 1, receipts + receipt
            messages.stash([turn, receipts])
        return {"journal": [turn, receipts], "directory": read_totals()}


main.run()
