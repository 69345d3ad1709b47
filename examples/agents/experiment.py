"""Searches for a learning rate and prints the trials as JSON. Usage: experiment.py STRATEGY TRIALS"""

import json
import random
import sys

POINTS = [(x / 10, 3 * x / 10 + 1) for x in range(20)]


def train(rate: float) -> float:
    """Fit a line by gradient descent and return the mean squared error."""
    slope = offset = 0.0
    for _ in range(30):
        errors = [(x, slope * x + offset - y) for x, y in POINTS]
        slope -= rate * sum(x * error for x, error in errors) / len(POINTS)
        offset -= rate * sum(error for _, error in errors) / len(POINTS)
    return sum((slope * x + offset - y) ** 2 for x, y in POINTS) / len(POINTS)


strategy, count = sys.argv[1], int(sys.argv[2])
random.seed(1)
losses: dict[float, float] = {}
for index in range(count):
    best = min(losses, key=losses.__getitem__, default=0.1)
    rate = {
        "grid": 10 ** (-3 * index / count),
        "random": 10 ** random.uniform(-3, 0),
        "climb": best * random.uniform(0.5, 2),
    }[strategy]
    losses[rate] = train(rate)
print(json.dumps(list(losses.items())))
