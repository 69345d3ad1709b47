"""The properties of one agent's history. They hold for any timing, so none says who should win a race."""


class Violation(Exception):
    pass


def require(condition, problem):
    if not condition:
        raise Violation(problem)


class Oracle:
    def __init__(self):
        self.decisions = {}
        self.cancelled = []
        self.effect_keys = {}
        self.latest = {}
        self.finished = {}
        self.executions = 0

    def started(self, files):
        for node, value in self.finished.items():
            found = files.get(node)
            require(found == value, f"lost file: {node} completed with {value}, but its file has {found}")
        self.cancelled = [name[1:].split(".") for name in self.decisions if name.startswith("!")]

    def follow(self, seen):
        """A decision is final once an effect depends on it."""
        for name, outcome in seen.items():
            first = self.decisions.setdefault(name, outcome)
            require(
                name == "round" or outcome == first, f"changed decision: {name} was {first}, now {outcome}"
            )

    def effect(self, node, seen, effect_key):
        """Returns a value that identifies this execution. The step writes it to its file and returns it."""
        self.follow(seen)
        require(node not in self.finished, f"repeated effect: {node} had finished")
        require(self.effect_keys.setdefault(node, effect_key) == effect_key, f"changed effect key: {node}")
        require(list(self.effect_keys.values()).count(effect_key) == 1, f"shared effect key: {node}")
        for branch, number in self.cancelled:
            inside = node.startswith(branch) and node.endswith(number)
            require(not inside, f"forgotten cancellation: {node} runs, but an earlier run cancelled {branch}")
        self.executions += 1
        self.latest[node] = f"{node}={self.executions}"
        return self.latest[node]

    def recorded(self, step):
        """Notes a step of the journal, whether or not the program learned its outcome."""
        if step.get("state") == "COMPLETED":
            for node, effect_key in self.effect_keys.items():
                if effect_key == step["effect_key"]:
                    self.finished.setdefault(node, self.latest[node])

    def result(self, node, value):
        expected = self.finished.setdefault(node, self.latest.get(node))
        require(value == expected, f"wrong result: {node} returned {value!r} instead of {expected}")

    def ended(self, seen, sent, unread):
        self.follow(seen)
        read = list(seen["inbox"].values())
        require(len(set(read)) == len(read), f"repeated message: {seen['inbox']}")
        require(
            len(read) + unread == sent, f"lost or repeated message: sent {sent}, read {read}, {unread} unread"
        )
