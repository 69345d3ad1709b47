"""Train the classifier with one trial's parameters, and report its accuracy on the validation set."""

import json
import math

from model import load_images, predict, scores

with open("params.json", encoding="utf-8") as source:
    params = json.load(source)
train, validation = load_images("train"), load_images("validation")
weights = [[0.0] * len(train[0][0]) for _ in range(10)]

for epoch in range(1, params["epochs"] + 1):
    # Stochastic gradient descent on the cross-entropy of a softmax.
    for pixels, digit in train:
        values = scores(weights, pixels)
        top = max(values)
        powers = [math.exp(value - top) for value in values]
        total = sum(powers)
        for row, power in enumerate(powers):
            step = params["lr"] * (power / total - (row == digit))
            weights[row] = [weight - step * pixel for weight, pixel in zip(weights[row], pixels)]
    correct = sum(predict(weights, pixels) == digit for pixels, digit in validation)
    print(json.dumps({"epoch": epoch, "accuracy": round(correct / len(validation), 4)}), flush=True)

with open("weights.json", "w", encoding="ascii") as target:
    json.dump(weights, target)
