import prism
from outside import effect


class Outage(Exception):
    pass


@prism.step(name="flaky", backoff={"initial": "10ms"})
def flaky() -> str:
    effect("flaky")
    number = prism.current_step().number
    prism.stream("héllo ")
    prism.stream(str(number))
    if number < 3:
        raise Outage("try again")
    return f"attempt {number}"


@prism.step(max_attempts=2, on_exhausted="raise", backoff={"initial": "10ms"})
def broken() -> str:
    effect("broken")
    raise Outage("still down")


@prism.step
def refused() -> str:
    effect("refused")
    raise prism.PermanentError("no")


@prism.agent
def retries() -> list:
    outcomes = []
    for attempt in (flaky, broken, refused):
        try:
            outcomes.append(attempt())
        except prism.StepFailed as error:
            outcomes.append(error.type)
    prism.receive()
    return outcomes


main = retries
