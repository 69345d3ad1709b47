import prism
from outside import effect


@prism.step
def pay() -> str:
    effect("pay")
    return "paid"


@prism.agent
def billing() -> str:
    return pay()


main = billing
