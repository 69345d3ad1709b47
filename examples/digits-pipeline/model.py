"""A linear classifier with one row of weights for each digit."""

from __future__ import annotations

import json
from operator import mul


def load_images(name: str) -> list[tuple[list[float], int]]:
    """Read one of the sets that `prepare` wrote. An extra pixel of 1 gives each digit a bias."""
    with open(f"data/{name}.json", encoding="ascii") as file:
        return [(pixels + [1.0], digit) for pixels, digit in json.load(file)]


def scores(weights: list[list[float]], pixels: list[float]) -> list[float]:
    return [sum(map(mul, row, pixels)) for row in weights]


def predict(weights: list[list[float]], pixels: list[float]) -> int:
    values = scores(weights, pixels)
    return values.index(max(values))
