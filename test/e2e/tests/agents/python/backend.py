"""A backend that talks to the agent type in shop.py, and asserts what it gets."""

import asyncio
import subprocess

import prism

alice = prism.Client().agent("shop/alice")


def operator(verb, *arguments):
    subprocess.run(["prismctl", "agent", verb, alice.name, *arguments], check=True)


def raised(kind, function, *arguments):
    try:
        function(*arguments)
    except kind as error:
        return error
    raise AssertionError(f"expected {kind.__name__}")


def until(feed, kind):
    events = []
    for event in feed:
        events.append(event)
        if event.type == kind:
            return events
    raise AssertionError(f"the feed ended without {kind}: {events}")


def a_repeated_key_has_one_turn():
    first, again = (alice.send("book", idempotency_key="order-1") for _ in range(2))
    assert (first.id, first.result(60)) == (again.id, 1)
    assert [alice.call("chat", "pen", idempotency_key="order-2") for _ in range(2)] == [2, 2]


def a_failed_turn_raises_its_error():
    assert raised(prism.TurnFailed, alice.send("invalid").result, 60).type == "ValueError"
    assert raised(prism.TurnFailed, alice.call, "chat", "invalid").type == "ValueError"


def a_second_feed_continues_the_first():
    with alice.follow() as feed:
        sent = alice.send("piano")
        texts = [event.text for event in until(feed, "approval") if event.type == "text"]
    assert texts[-1] == "ordering piano", texts
    with alice.follow(last_event_id=feed.last_event_id) as feed:
        operator("approve")
        *earlier, turn = until(feed, "turn")
    assert not any(event.type == "text" for event in earlier), earlier
    assert (turn.message, turn.state, sent.result(60)) == (sent.id, "COMPLETED", 3)


def a_parked_agent_keeps_its_mail():
    blocked = [
        raised(prism.AgentBlocked, lambda: alice.send("crash").result(60)),
        raised(prism.AgentBlocked, alice.send, "ink"),
        raised(prism.AgentBlocked, alice.call, "chat", "map"),
    ]
    assert {(error.state, error.reason) for error in blocked} == {("PARKED", "unknown_outcome")}
    operator("resume", "--result", '"crash"')
    assert [error.delivery.result(60, wait_if_blocked=True) for error in blocked] == [4, 5, 6]


async def a_feed_ends_with_its_agent():
    async with await alice.follow.aio() as feed:
        assert await alice.call.aio("chat", "cup") == 7
        operator("cancel")
        assert [event async for event in feed][-1].reason == "finished"


a_repeated_key_has_one_turn()
a_failed_turn_raises_its_error()
a_second_feed_continues_the_first()
a_parked_agent_keeps_its_mail()
asyncio.run(a_feed_ends_with_its_agent())
