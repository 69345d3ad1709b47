"""Generates an actor's versions and its conversation from a seed, and predicts the outcome without Prism.

`python3 turn_plans.py SEED` prints the plan.
"""

import copy
import random
import sys
from dataclasses import dataclass, field
from pprint import pprint

VERSIONS, MESSAGES = 4, 9
EDITS = ["count", "mark", "note", "forget", "trim"]


@dataclass
class Line:
    text: str
    marks: list[int] = field(default_factory=list)


@dataclass
class Plan:
    is_async: bool
    # Each version is a list of operations.
    versions: list
    # An event is a message with its `number`, or an `upgrade` after that message.
    events: list


def operations(state, version, body):
    """Changes the state as a turn does. Yields "wait" or the effects to perform, and takes their results."""
    for kind, *arguments in version:
        if kind == "steps":
            nodes = [f"{label}.{body['id']}.{style}.{len(state.lines)}" for label, style in arguments]
            state.lines.extend(map(Line, (yield nodes)))
        elif kind == "wait" and body["waits"]:
            yield "wait"
        elif kind == "fail" and body["fault"] == "exception":
            raise ValueError("planned exception")
        elif kind == "fail" and body["fault"] == "step":
            yield [f"broken.{body['id']}"]
        elif kind == "count":
            state.count += 1
        elif kind == "mark":
            state.lines[body["id"] * 37 % len(state.lines)].marks.append(body["id"])
        elif kind == "note":
            state.notes[f"note{body['id'] % 3}"] = state.count
        elif kind == "forget" and state.notes:
            del state.notes[next(iter(state.notes))]
        elif kind == "trim":
            del state.lines[-2:]


class State:
    """The attributes of the actor. The list starts long enough to be saved in parts."""

    lines: list[Line]
    notes: dict[str, int]
    count: int

    def __init__(self):
        self.lines, self.notes, self.count = [Line(str(number)) for number in range(250)], {}, 0

    def view(self):
        return [[[line.text, *line.marks] for line in self.lines], list(map(list, self.notes.items())), self.count]


def new_steps(choices, labels):
    return ["steps", *([next(labels), choices.randrange(100)] for _ in range(choices.choice([1, 1, 2])))]


def upgraded(choices, labels, version):
    """Edits an argument, adds a step and may remove one."""
    version = copy.deepcopy(version)
    choices.choice([operation for operation in version if operation[0] == "steps"])[1][1] += 100
    if choices.random() < 0.7:
        version.remove(choices.choice([operation for operation in version if operation[0] == "steps"]))
    version.insert(choices.randint(0, len(version)), new_steps(choices, labels))
    return version


def generate(seed):
    choices, labels = random.Random(seed), (f"step{number}" for number in range(100))
    first = [["wait"], ["fail"], *([edit] for edit in choices.sample(EDITS, 4))]
    first += [new_steps(choices, labels) for _ in range(2)]
    choices.shuffle(first)
    versions = [first]
    while len(versions) < VERSIONS:
        versions.append(upgraded(choices, labels, versions[-1]))
    events, upgrades, waits = [], choices.sample(range(MESSAGES - 1), VERSIONS - 1), False
    for number in range(MESSAGES):
        # An upgrade comes between two turns, or while a turn waits and the next message is queued.
        releases, waits = waits, not waits and number in upgrades and choices.random() < 0.6
        fault = None if waits else choices.choice([None, None, None, "exception", "step"])
        # The handler takes the whole body, and a method takes it as keyword arguments.
        body = {"turn": {"id": number, "waits": waits, "fault": fault}}
        call = not (waits or releases) and choices.random() < 0.5
        method = choices.choice(["chat", "chat", "keep"])
        body = body["turn"] if method == "chat" else body
        events.append({"number": number, "method": method, "body": body, "call": call, "release": releases})
        if number in upgrades:
            version = sum(each <= number for each in upgrades)
            events.append({"number": number, "upgrade": version, "in_turn": waits})
    return Plan(seed % 2 == 1, versions, events)


def predict(plan):
    """Returns the turns as `[body, state, result]`, the effects, and the final state."""
    state, version, turns, effects = State(), plan.versions[0], [], []
    for event in plan.events:
        if "upgrade" in event:
            version = plan.versions[event["upgrade"]]
            continue
        before, nodes = copy.deepcopy(state), None
        turn = operations(state, version, event["body"].get("turn", event["body"]))
        try:
            while True:
                if (nodes := turn.send(nodes)) != "wait":
                    effects += nodes
                    if nodes[0].startswith("broken"):
                        raise ValueError("planned failure")
        except StopIteration:
            turns.append([event["body"], "COMPLETED", state.view()[0][-1]])
        except ValueError:
            turns.append([event["body"], "FAILED", None])
            # Only `on_message` undoes a failed turn.
            state = before if event["method"] == "chat" else state
    return turns, effects, state.view()


if __name__ == "__main__":
    pprint(generate(int(sys.argv[1])))
