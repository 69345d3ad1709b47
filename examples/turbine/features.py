"""Extracts model features from vibration recordings."""

import numpy as np
from numpy.typing import NDArray

BANDS, WIDTH = 20, 16


def peaks(signals: NDArray[np.float32]) -> NDArray[np.float32]:
    """The strongest frequency in each of the lowest bands."""
    spectra = [np.abs(np.fft.rfft(some)[:, : BANDS * WIDTH]) for some in np.array_split(signals, 64)]
    return np.asarray(np.concatenate(spectra).reshape(-1, BANDS, WIDTH).max(axis=2), np.float32)
