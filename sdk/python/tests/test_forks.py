"""Tests forks of a past turn, and actors that fork themselves."""

import asyncio

from test_runner import Case, effect, effects

import prism


@prism.step
def write(text: str) -> None:
    (prism.directory() / "note").write_text(text)


@prism.step
def read() -> str:
    return (prism.directory() / "note").read_text()


class Notes(prism.Actor):
    def __init__(self) -> None:
        self.notes: list[str] = []
        effect("start")
        prism.subscribe("news")

    @prism.on_message
    def note(self, text: str) -> list[str]:
        self.notes.append(text)
        if text == "pay" and not prism.approval("Pay?"):
            return ["denied"]
        write(effect(text))
        if text == "helper":
            Notes.spawn("helper")
        return self.notes

    @prism.method
    def describe(self) -> list[object]:
        return [prism.info().name, prism.info().key, prism.current_turn().number, self.notes, read()]


class LoudNotes(Notes):
    @prism.on_message
    def note(self, text: str) -> list[str]:
        self.notes.append(text.upper())
        return self.notes


@prism.step(writes=False)
def announce() -> None:
    """Use no files."""


LAST_ACTS = {
    "read": read,
    "checkpoint": prism.checkpoint,
    "fork": lambda: prism.fork("next"),
    "announce": announce,
}


class Writer(prism.Actor):
    def __init__(self) -> None:
        self.drafts: list[str] = []

    @prism.method
    def attempt(self, text: str) -> int:
        self.drafts.append(text)
        write(effect(text))
        prism.sleep("10m")
        return len(text)

    @prism.on_message
    def choose(self, mode: str) -> str:
        texts = ["long", "longest", "short"]
        forks = [self.at(prism.fork(text)) for text in texts]
        if mode == "early":
            prism.adopt(forks[0])
        calls = [fork.attempt.start(text) for fork, text in zip(forks, texts)]
        scores = [call.result() for call in calls]
        best = forks[scores.index(max(scores))]
        prism.adopt(best, state=mode != "files")
        if mode in ("files", "both"):
            self.drafts.append("own")
        if mode in LAST_ACTS:
            LAST_ACTS[mode]()
        assert mode != "fail"
        return str(best)

    @prism.method
    def race(self) -> None:
        fast, slow = (self.at(prism.fork(name)) for name in ("fast", "slow"))
        slow.wait.start()
        fast.attempt("fast")
        prism.adopt(fast)

    @prism.method
    def wait(self) -> None:
        try:
            prism.sleep("1h")
        finally:
            with prism.cleanup():
                prism.sleep("10s")

    @prism.method
    def describe(self) -> list[object]:
        return [self.drafts, read()]


class PastTurns(Case):
    def start(self, *texts, **options):
        agent = self.runner.start(Notes, **options)
        for text in texts:
            agent.call("note", text)
        return agent

    def test_a_fork_has_the_state_and_files_of_its_turn_and_repeats_nothing(self):
        agent = self.start("one", "two", "three", type="chat", key="ada")
        fork = agent.fork("chat/bob", at=2)
        self.assertEqual(fork.call("describe"), ["chat/bob", "bob", 3, ["one", "two"], "two"])
        self.assertEqual(effects, ["start", "one", "two", "three"])
        self.assertEqual([turn.number for turn in fork.turns], [3])

    def test_the_original_is_unchanged(self):
        agent = self.start("one", "two")
        agent.fork("other", at=1).call("note", "new")
        agent.replay()
        self.assertEqual(agent.call("describe"), ["main", None, 3, ["one", "two"], "two"])

    def test_a_fork_asks_for_its_own_approval(self):
        agent = self.start("one")
        agent.send("pay")
        agent.approve()
        fork = agent.fork("other", at=1)
        fork.send("pay")
        fork.deny()
        self.assertEqual((fork.turns[0].result, effects.count("pay")), (["denied"], 1))

    def test_a_fork_can_have_new_code(self):
        fork = self.start("one", "two").fork("other", at=1, code=LoudNotes)
        self.assertEqual(fork.call("note", "two"), ["one", "TWO"])

    def test_subscriptions_are_copied_only_on_request(self):
        agent = self.start("one")
        agent.fork("quiet")
        self.assertEqual(self.runner.publish("news", "first"), 1)
        agent.fork("listening", keep_triggers=True)
        self.assertEqual(self.runner.publish("news", "second"), 2)

    def test_a_turn_with_an_active_sub_agent_is_refused_by_name(self):
        agent = self.start("one", "helper")
        with self.assertRaisesRegex(prism.ApiError, "main/helper"):
            agent.fork("other")
        self.assertEqual(agent.fork("other", at=1).call("note", "new"), ["one", "new"])

    def test_a_missing_turn_and_a_bad_name_are_refused(self):
        agent = self.start("one")
        for name, at, reason in [("a", 2, "not_found"), ("main", 1, "conflict"), ("a/b", 1, "invalid")]:
            with self.assertRaises(prism.ApiError) as raised:
                agent.fork(name, at=at)
            self.assertEqual(raised.exception.reason, reason)


@prism.step
async def undo(name: str) -> None:
    effect(name)


class Tenant(prism.Actor):
    def __init__(self) -> None:
        self._is_leaving = asyncio.Event()
        self._lease = asyncio.create_task(self._hold())

    async def _hold(self) -> None:
        await self._is_leaving.wait()
        with prism.cleanup():
            await undo("lease")

    @prism.on_message
    async def stay(self, nights: int) -> None:
        try:
            await prism.sleep.aio(f"{nights}d")
        except prism.Cancelled:
            with prism.cleanup():
                await undo("stay")
            self._is_leaving.set()
            await self._lease
            raise


class CancelledForks(Case):
    def test_only_the_original_cleans_up_outside_turns(self):
        original = self.runner.start(Tenant)
        original.call("stay", 0)
        for agent in (original.fork("other"), original):
            agent.send(1)
            agent.cancel()
            self.assertEqual(agent.state, "CANCELLED")
        self.assertEqual(effects, ["stay", "stay", "lease"])


class OwnForks(Case):
    def setUp(self):
        super().setUp()
        self.agent = self.runner.start(Writer)

    def test_forks_run_in_parallel_and_the_best_is_adopted(self):
        began = self.runner.now
        self.assertEqual(self.agent.call("choose", ""), "main/t1-longest")
        self.assertEqual(self.runner.now - began, 600)
        self.assertEqual(self.agent.call("describe"), [["longest"], "longest"])
        self.assertEqual(self.runner.agent("main/t1-short").state, "CANCELLED")

    def test_the_next_forks_start_from_the_adopted_one(self):
        for _ in range(2):
            self.agent.call("choose", "")
        self.assertEqual(self.agent.call("describe")[0], ["longest", "longest"])

    def test_a_crash_repeats_no_attempt(self):
        for label in ("fork", "call", "adopt"):
            self.runner.crash_at(label)
        self.agent.call("choose", "")
        self.assertEqual(self.agent.call("describe"), [["longest"], "longest"])
        self.assertEqual(sorted(effects), ["long", "longest", "short"])

    def test_adopting_only_the_files_keeps_the_own_state(self):
        self.agent.call("choose", "files")
        self.assertEqual(self.agent.call("describe"), [["own"], "longest"])

    def test_a_failed_turn_adopts_nothing(self):
        self.agent.call("attempt", {"text": "first"})
        for mode, error in [("fail", "Assertion"), ("both", "self.drafts"), ("early", "wait for its reply")]:
            with self.assertRaisesRegex(prism.StepFailed, error):
                self.agent.call("choose", mode)
            self.assertEqual(self.agent.call("describe"), [["first"], "first"])

    def test_work_that_needs_the_files_cannot_follow_an_adoption(self):
        for mode in ("read", "checkpoint", "fork"):
            with self.assertRaisesRegex(prism.StepFailed, "cannot follow prism.adopt"):
                self.agent.call("choose", mode)

    def test_a_step_without_files_can_follow_an_adoption(self):
        self.agent.call("choose", "announce")
        self.assertEqual(self.agent.call("describe"), [["longest"], "longest"])

    def test_an_unanswered_call_to_a_fork_does_not_prevent_later_forks(self):
        self.agent.call("race")
        self.assertEqual(self.agent.fork("other").call("describe"), [["fast"], "fast"])

    def test_an_agent_without_turns_cannot_fork(self):
        @prism.agent
        def plain():
            prism.fork("a")

        with self.assertRaisesRegex(prism.WorkFailed, "only in a turn"):
            self.runner.start(plain, name="plain").result()
