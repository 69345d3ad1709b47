"""Passes the second member of a union through a step, a stash, a sub-agent and an actor."""

from dataclasses import dataclass
from datetime import timedelta
from typing import Optional, Union

import prism
from outside_world import kill_once


@dataclass
class Keep:
    path: str


@dataclass
class Delete:
    path: str


Choice = Union[Keep, Delete]


@prism.step
def choose(valid: bool) -> Choice:
    return Delete("x") if valid else 7


@prism.agent
def echo(choice: Choice) -> tuple[Choice, timedelta]:
    return choice, timedelta(1)


@dataclass
class Holder(prism.Actor):
    held: Optional[Choice]

    @prism.method
    def swap(self, choice: Choice) -> Choice:
        self.held, choice = choice, self.held
        return choice


@prism.agent
def main():
    choice = choose(True)
    assert choice == Delete("x")
    try:
        raise AssertionError(choose(False))
    except prism.StepFailed as error:
        assert "got 7" in error.message
    with prism.fiber("saved", hint=list[Choice]) as saved:
        if not saved.state:
            saved.stash([choice])
        assert saved.state == [choice]
    assert echo.spawn("echo", choice).result() == (choice, timedelta(1))
    holder = Holder.spawn("holder", {"held": choice})
    assert [holder.swap(each) for each in (Keep("x"), choice, choice)] == [choice, Keep("x"), choice]
    kill_once("end")
    prism.receive.options(name="outside")()


main.run()
