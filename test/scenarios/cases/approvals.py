import prism
from outside import effect


@prism.step
def spend(amount: int) -> None:
    effect("spend")


@prism.agent
def purchases() -> list:
    decisions = []
    for amount, timeout in ((1, "1h"), (2, "1h"), (3, "50ms")):
        decision = prism.approval("Spend this?", {"amount": amount}, timeout=timeout)
        if decision:
            spend(amount)
        decisions.append([decision.outcome, decision.comment])
    return decisions


main = purchases
