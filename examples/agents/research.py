"""Researches a topic. The first process is killed halfway, and the second finishes the work."""

import os
import signal

import prism
from model import ask


@prism.agent
def research(topic: str) -> str:
    questions = ask(f"List 4 questions about {topic}, one per line.").splitlines()
    answers: list[str] = []
    for question in filter(None, questions):
        if len(answers) == 2 and prism.info().fence == 1:
            print("Killing this process after 2 answers")
            os.kill(os.getpid(), signal.SIGKILL)
        answers.append(ask(question))
    return ask(f"Summarise these {len(answers)} notes on {topic}.\n" + "\n".join(answers))


research.run()
