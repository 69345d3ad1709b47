"""Trains boosted trees to find worn bearings; writes the model and its learning curve."""

import argparse
import json
import os
import pickle
from pathlib import Path

import numpy as np
from matplotlib.figure import Figure
from sklearn.ensemble import HistGradientBoostingClassifier
from sklearn.model_selection import train_test_split

from features import peaks


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--lr", type=float, default=0.1)
    parser.add_argument("--depth", type=int, default=3)
    parser.add_argument("--out", type=Path, default=Path("out"))
    args = parser.parse_args()
    seed = int(os.environ.get("PRISM_SEED", "0"))

    x, y = peaks(np.load("data/signals.npy", mmap_mode="r")), np.load("data/worn.npy")
    x_train, x_test, y_train, y_test = train_test_split(x, y, random_state=seed)
    model = HistGradientBoostingClassifier(learning_rate=args.lr, max_depth=args.depth, random_state=seed)
    model.fit(x_train, y_train)
    curve = [float(np.mean(guess == y_test)) for guess in model.staged_predict(x_test)]

    args.out.mkdir(exist_ok=True)
    (args.out / "model.pkl").write_bytes(pickle.dumps(model))
    figure = Figure(figsize=(4, 3), layout="tight")
    figure.add_subplot(xlabel="trees", ylabel="accuracy").plot(curve)
    figure.savefig(args.out / "curve.png")
    print(json.dumps({"accuracy": curve[-1]}))


if __name__ == "__main__":
    main()
