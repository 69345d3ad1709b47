import prism
from outside import effect


@prism.step
def count(amount: int) -> int:
    effect("count")
    return amount


@prism.agent
def tally() -> int:
    with prism.fiber("tally", 0) as total:
        while amount := prism.receive().body:
            total.stash(total.state + count(amount))
        return total.state


main = tally
