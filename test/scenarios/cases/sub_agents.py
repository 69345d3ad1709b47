import prism
from outside import effect


@prism.step
def double(n: int) -> int:
    effect("double")
    if n < 0:
        raise prism.PermanentError("negative")
    return 2 * n


@prism.step
def add(total: int, amount: int) -> int:
    effect("add")
    return total + amount


@prism.agent
def doubler(n: int) -> int:
    return double(n)


class Sum(prism.Actor):
    def __init__(self, start: int) -> None:
        self.total = start

    @prism.method
    def increase(self, amount: int) -> int:
        self.total = add(self.total, amount)
        return self.total


@prism.agent
def parent() -> list:
    good, bad = doubler.spawn("good", 2), doubler.spawn("bad", -1)
    doubled = good.result()
    try:
        other = bad.result()
    except prism.StepFailed:
        other = "failed"
    total = Sum.spawn("sum", {"start": 3})
    total.increase(doubled)
    last = total.increase(doubled)
    prism.receive()
    return [doubled, other, last]


main = parent
