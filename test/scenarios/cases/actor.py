import prism
from outside import effect


@prism.step
def book(amount: int) -> int:
    effect("book")
    return amount


class Account(prism.Actor):
    total: int = 0
    held: int = 0

    @prism.method
    def deposit(self, amount: int) -> int:
        if amount <= 0:
            raise ValueError("the amount must be positive")
        self.total += book(amount)
        return self.total

    @prism.method
    def withdraw(self, amount: int) -> None:
        self.held = amount
        if prism.approval("Withdraw?"):
            self.total += book(-amount)
        self.held = 0

    @prism.method(read_only=True)
    def balance(self) -> dict[str, int]:
        return {"total": self.total, "held": self.held}


main = Account
