"""Writes the data set: simulated vibration of turbine bearings, half of them worn."""

from pathlib import Path

import numpy as np

RECORDINGS, SAMPLES = 7_500, 2_048


def main() -> None:
    random = np.random.default_rng(0)
    worn = random.integers(0, 2, RECORDINGS)
    turns = random.uniform(20, 40, (RECORDINGS, 1)) * np.linspace(0, 2 * np.pi, SAMPLES)
    # A worn bearing rings at a multiple of the shaft's speed.
    ringing = worn[:, None] * random.uniform(0.05, 0.35, (RECORDINGS, 1)) * np.sin(7.3 * turns)
    signals = np.sin(turns) + ringing + random.normal(size=turns.shape)
    Path("data").mkdir(exist_ok=True)
    np.save("data/signals.npy", signals.astype(np.float32))
    np.save("data/worn.npy", worn)


if __name__ == "__main__":
    main()
