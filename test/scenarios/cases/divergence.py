import prism
from outside import effect


@prism.step
def charge(amount: int) -> None:
    effect("charge")


@prism.agent
def old_price() -> None:
    charge(10)
    prism.receive()


@prism.agent
def new_price() -> None:
    charge(12)
    prism.receive()


main, upgraded = old_price, new_price
