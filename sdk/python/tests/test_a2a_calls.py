"""Calls to A2A agents, as a program sees them with the runner's stubs."""

import asyncio
import contextlib
import unittest

import prism
from prism.testing import InputRequired, Runner, Unsupported

URL = "https://peer.test/a2a/shop/billing"
billing = prism.A2AAgent(URL, token="a-secret-token")


@prism.agent
def ask(body: object = "hi", timeout: str = "1h") -> object:
    try:
        reply = billing.send(body, timeout=timeout)
    except prism.A2AError as error:
        return [error.code, error.task]
    return reply.text or reply.data


@prism.agent
def haggle() -> list:
    question = billing.send("refund", metadata={"skill": "refund"})
    second = billing.send("42", task=question.task)
    done = billing.send({"approve": True}, task=second.task)
    later = billing.send("thanks", context=done.context)
    return [question.text, question.needs_input, second.text, done.text, done.needs_input, later.text]


@prism.agent
def bystander(cancels: bool) -> object:
    task = billing.send("refund").task
    return billing.cancel(task) if cancels else billing.wait(task).text


@prism.agent
async def together() -> list:
    return [reply.task for reply in await asyncio.gather(*(billing.send.aio("hi") for _ in range(3)))]


@prism.agent
async def impatient() -> str:
    try:
        return (await asyncio.wait_for(billing.send.aio("hi"), 60)).text
    except asyncio.TimeoutError:
        await prism.sleep.aio("1d")
        return "gave up"


@prism.step(on_crash="retry")
def tool() -> str:
    return billing.send("hi").text


@prism.agent
def in_step() -> str:
    return tool()


@prism.step
async def async_tool() -> str:
    return (await billing.send.aio("hi")).text


@prism.agent
async def impatient_with_step() -> None:
    with contextlib.suppress(asyncio.TimeoutError):
        await asyncio.wait_for(async_tool(), 60)


class Relay(prism.Actor):
    replies: list[prism.A2AReply] = []  # noqa: RUF012

    @prism.on_message
    def chat(self, text: str) -> str:
        self.replies.append(billing.send(text, context=self.replies[-1].context if self.replies else None))
        return self.replies[-1].text


class Careless(prism.Actor):
    @prism.on_message
    def chat(self, text: str) -> None:
        self.peer = billing


class Calls(unittest.TestCase):
    def setUp(self):
        self.runner = Runner()
        self.addCleanup(self.runner.__exit__, None)

    def stub(self, function):
        return self.runner.stub_a2a(URL, function)

    def test_text_and_data_arrive_unchanged(self):
        self.stub(lambda message: message.body)
        for index, body in enumerate(("né\n", '{"a": 1}', {"a": [1, None]}, 7)):
            self.assertEqual(self.runner.start(ask, {"body": body}, name=f"a{index}").result(), body)

    def test_a_crash_at_any_point_sends_one_message(self):
        for label in ("a2a.connect", "a2a.send", "a2a.wait"):
            for when in ("before", "during", "after"):
                with self.subTest(label=label, when=when), Runner() as runner:
                    peer = runner.stub_a2a(URL, lambda _: None)
                    runner.crash_at(label, when=when)
                    agent = runner.start(ask)
                    peer.finish("task-1", "done")
                    self.assertEqual((agent.result(), agent.runs, len(peer.messages)), ("done", 2, 1))

    def test_a_long_task_takes_three_steps(self):
        peer = self.stub(lambda _: None)
        agent = self.runner.start(ask, {"timeout": "30d"})
        self.runner.advance("3h")
        self.assertEqual(len(agent.steps), 3)
        peer.finish("task-1", "done")
        self.runner.advance("31s")
        self.assertEqual(agent.state, "COMPLETED")

    def test_questions_continue_the_task_and_a_context_the_conversation(self):
        answers = iter([InputRequired("Which invoice?"), InputRequired("Sure?"), "paid", "welcome"])
        peer = self.stub(lambda _: next(answers))
        result = self.runner.start(haggle).result()
        self.assertEqual(result, ["Which invoice?", True, "Sure?", "paid", False, "welcome"])
        self.assertEqual([message.task for message in peer.messages], ["task-1"] * 3 + ["task-2"])
        self.assertEqual(len({message.context for message in peer.messages}), 1)
        self.assertEqual(peer.messages[0].metadata, {"skill": "refund"})

    def test_wait_outlasts_a_question_that_someone_else_answers(self):
        peer = self.stub(lambda _: InputRequired("Sure?"))
        agent = self.runner.start(bystander, False)
        self.runner.advance("10m")
        peer.finish("task-1", "paid")
        self.assertEqual(agent.result(), "paid")

    def test_a_question_can_be_declined_by_cancelling(self):
        peer = self.stub(lambda _: InputRequired("Sure?"))
        self.assertEqual((self.runner.start(bystander, True).result(), peer.cancelled), (True, ["task-1"]))

    def test_a_failed_task_raises_with_its_id(self):
        self.stub(lambda _: 1 / 0)
        self.assertEqual(self.runner.start(ask).result(), ["failed", "task-1"])

    def test_a_timeout_cancels_the_task_on_time(self):
        peer, start = self.stub(lambda _: None), self.runner.now
        self.assertEqual(self.runner.start(ask, {"timeout": "10m"}).result(), ["timeout", "task-1"])
        self.assertEqual(peer.cancelled, ["task-1"])
        self.assertAlmostEqual(self.runner.now - start, 600, delta=1)

    def test_cancelling_the_agent_cancels_the_task(self):
        for code in (ask, impatient, in_step):
            with self.subTest(code), Runner() as runner:
                peer, agent = runner.stub_a2a(URL, lambda _: None), runner.start(code)
                agent.cancel()
                self.assertEqual((agent.wait(), peer.cancelled), ("CANCELLED", ["task-1"]))

    def test_cancelling_the_calling_task_cancels_the_remote_one_and_replays(self):
        peer, agent = self.stub(lambda _: None), self.runner.start(impatient)
        self.runner.advance("2m")
        agent.replay()
        self.assertEqual((agent.result(), peer.cancelled, len(peer.messages)), ("gave up", ["task-1"], 1))

    def test_cancelling_a_step_cancels_the_task_of_its_call(self):
        peer = self.stub(lambda _: None)
        self.runner.start(impatient_with_step).result()
        self.assertEqual(peer.cancelled, ["task-1"])

    def test_identical_parallel_calls_are_separate_messages(self):
        peer = self.stub(lambda _: "ok")
        self.runner.crash_at("a2a.send", when="during")
        self.assertEqual((len(set(self.runner.start(together).result())), len(peer.messages)), (3, 3))

    def test_a_retried_step_does_not_repeat_its_call(self):
        peer = self.stub(lambda _: "ok")
        self.runner.crash_at("tool", when="during")
        self.assertEqual((self.runner.start(in_step).result(), len(peer.messages)), ("ok", 1))

    def test_an_actor_keeps_a_reply_and_sends_in_each_turn(self):
        peer, agent = self.stub(lambda message: message.context), self.runner.start(Relay)
        first = agent.call("chat", "hi")
        agent.replay()
        self.assertEqual((agent.call("chat", "hi"), len(peer.messages)), (first, 2))

    def test_the_handle_and_its_token_cannot_be_saved_in_a_state(self):
        with self.assertRaises(prism.StepFailed) as caught:
            self.runner.start(Careless).call("chat", "hi")
        self.assertNotIn("a-secret-token", f"{caught.exception} {billing!r}")

    def test_a_call_without_a_stub_fails_the_test(self):
        with self.assertRaisesRegex(Unsupported, "stub_a2a"):
            self.runner.start(ask).result()

    def test_invalid_arguments_are_refused_without_quoting_credentials(self):
        for attempt in (
            lambda: prism.A2AAgent("peer.test"),
            lambda: prism.A2AAgent("https://ada:hunter2@peer.test"),
            lambda: prism.A2AAgent("https://peer.test/?key=hunter2"),
            lambda: prism.A2AAgent("http://peer.test", token="hunter2"),
            lambda: prism.A2AAgent(URL, token="hunter2", endpoint="http://peer.test"),
            lambda: prism.A2AAgent(URL, token="hunter2\nX: 1"),
            lambda: prism.A2AAgent(URL, token=""),
            lambda: prism.A2AAgent(URL, poll="soon"),
            lambda: billing.send(),
            lambda: billing.send(float("nan")),
            lambda: billing.send("x" * (8 << 20)),
            lambda: billing.send("hi", timeout=0),
            lambda: billing.wait(None),
        ):
            with self.assertRaises(prism.UsageError) as caught:
                attempt()
            self.assertNotRegex(str(caught.exception), "hunter2|not running in an agent")
