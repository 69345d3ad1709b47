import prism
from outside import effect


@prism.step(on_crash="retry")
def insert(n: int) -> None:
    with prism.db() as db:
        db.execute("CREATE TABLE IF NOT EXISTS squares (n PRIMARY KEY, square)")
        db.execute("INSERT INTO squares VALUES (?, ?)", (n, n * n))
    effect("insert")


@prism.step
def read() -> list[int]:
    with prism.db() as db:
        return [square for (square,) in db.execute("SELECT square FROM squares ORDER BY n")]


@prism.agent
def squares(count: int) -> list[int]:
    for n in range(count):
        insert(n)
    return read()


main = squares
