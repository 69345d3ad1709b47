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
    "scribble": lambda: (prism.directory() / "note").write_text("own"),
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
    def judge(self, text: str, overwrite: bool = False) -> str:
        fork = self.at(prism.fork("a"))
        fork.attempt("theirs")
        write(text)
        try:
            prism.adopt(fork, overwrite_files=overwrite)
        except prism.AdoptionConflict:
            return "refused"
        return "adopted"

    @prism.method
    def hurry(self) -> None:
        fork = self.at(prism.fork("a"))
        fork.attempt("theirs")
        prism.adopt.start(fork)
        self.drafts.append("own")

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


@prism.step
def append(file: str, text: str) -> list[str]:
    with (prism.directory() / file).open("a+") as lines:
        print(text, file=lines)
        lines.seek(0)
        return lines.read().split()


@prism.step
def send_with_step(to: str) -> None:
    prism.current_step().send(to, "stray")


class Keyed(prism.Actor):
    def __init__(self) -> None:
        effect(prism.info().key)

    @prism.on_message
    def note(self, text: str) -> list[str]:
        return append(prism.info().key, text)

    @prism.method
    def reach(self, how: str, to: str) -> None:
        ways = {
            "send": lambda: prism.send(to, "sent"),
            "call": lambda: self.at(to).note("called"),
            "join": lambda: prism.join(to),
            "step": lambda: send_with_step(to),
            "sub-agent": lambda: Keyed.spawn("helper").reach("send", to),
        }
        ways[how]()


class Keys(Case):
    def start(self):
        agent = self.runner.start(Keyed, type="chat", key="ada")
        agent.call("note", "one")
        return agent

    def test_forks_of_forks_replay_the_constructor_and_find_the_file_of_the_key(self):
        fork = self.start().fork("chat/ada-2")
        fork.call("note", "two")
        self.assertEqual(fork.fork("chat/bob").call("note", "three"), ["one", "two", "three"])
        self.assertEqual(effects, ["ada"])

    def test_a_fork_cannot_reach_the_agent_whose_key_it_has(self):
        agent = self.start()
        fork = agent.fork("chat/ada-2")
        for how in ("send", "call", "join", "step", "sub-agent"):
            with self.subTest(how), self.assertRaisesRegex(prism.PrismError, "has the key of chat/ada,"):
                fork.call("reach", {"how": how, "to": "chat/ada"})
        self.assertEqual(len(agent.turns), 1)

    def test_a_fork_reaches_itself_by_its_name(self):
        fork = self.start().fork("chat/ada-2")
        fork.call("reach", {"how": "send", "to": fork.name})
        self.assertEqual(fork.call("note", "two"), ["one", "sent", "two"])


class PastTurns(Case):
    def start(self, *texts, **options):
        agent = self.runner.start(Notes, **options)
        for text in texts:
            agent.call("note", text)
        return agent

    def test_a_fork_has_the_state_and_files_of_its_turn_and_repeats_nothing(self):
        agent = self.start("one", "two", "three", type="chat", key="ada")
        fork = agent.fork("chat/bob", at=2)
        self.assertEqual(fork.call("describe"), ["chat/bob", "ada", 3, ["one", "two"], "two"])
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
        for mode, error in [("fail", "Assertion"), ("both", "its state"), ("early", "wait for its reply")]:
            with self.assertRaisesRegex(prism.StepFailed, error):
                self.agent.call("choose", mode)
            self.assertEqual(self.agent.call("describe"), [["first"], "first"])

    def test_work_that_needs_the_files_cannot_follow_an_adoption(self):
        for mode in ("read", "fork"):
            with self.assertRaisesRegex(prism.StepFailed, "AdoptionConflict.*cannot follow `adopt`"):
                self.agent.call("choose", mode)

    def test_a_change_since_the_fork_is_discarded_only_on_request(self):
        for overwrite, outcome, note in [(False, "refused", "own"), (True, "adopted", "theirs")]:
            self.assertEqual(self.agent.call("judge", {"text": "own", "overwrite": overwrite}), outcome)
            self.assertEqual(self.agent.call("describe")[1], note)
            self.agent.call("attempt", {"text": "reset"})

    def test_rewriting_a_file_with_its_content_is_no_change(self):
        self.agent.call("attempt", {"text": "same"})
        self.assertEqual(self.agent.call("judge", {"text": "same"}), "adopted")

    def test_a_write_outside_steps_after_an_adoption_fails_the_turn_and_stays(self):
        with self.assertRaisesRegex(prism.StepFailed, "adoption_conflict"):
            self.agent.call("choose", "scribble")
        self.assertEqual(self.agent.call("describe"), [[], "own"])

    def test_an_adoption_that_is_not_awaited_loses_no_attribute(self):
        with self.assertRaisesRegex(prism.StepFailed, "its state"):
            self.agent.call("hurry")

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
