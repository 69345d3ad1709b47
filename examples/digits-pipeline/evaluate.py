"""Measure the best trial's weights on the test set, which the sweep did not use."""

import json
from collections import Counter

from model import load_images, predict

with open("best/weights.json", encoding="ascii") as source:
    weights = json.load(source)
test = load_images("test")

missed = Counter(digit for pixels, digit in test if predict(weights, pixels) != digit)
accuracy = round(1 - sum(missed.values()) / len(test), 4)

with open("report.json", "w", encoding="ascii") as target:
    json.dump({"accuracy": accuracy, "missed": dict(sorted(missed.items()))}, target)
print(json.dumps({"accuracy": accuracy}))
