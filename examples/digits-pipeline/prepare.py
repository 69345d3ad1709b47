"""Scale the images' pixels, and split the images into training, validation and test sets."""

import gzip
import json
import random

with gzip.open("digits.csv.gz", "rt", encoding="ascii") as source:
    rows = [[int(value) for value in line.split(",")] for line in source]
images = [([pixel / 16 for pixel in row[:-1]], row[-1]) for row in rows]

# A fixed seed gives the same files each time, so later stages stay cached if this one runs again.
random.Random(1797).shuffle(images)
fifth = len(images) // 5
parts = {"test": images[:fifth], "validation": images[fifth:2 * fifth], "train": images[2 * fifth:]}

for name, part in parts.items():
    with open(f"{name}.json", "w", encoding="ascii") as target:
        json.dump(part, target)
print(json.dumps({name: len(part) for name, part in parts.items()}))
