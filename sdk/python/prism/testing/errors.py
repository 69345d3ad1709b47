"""The errors that the runner raises in a test."""

from ..errors import PrismError


class Stuck(PrismError):
    """The outcome that the test waits for cannot come, or did not come within the runner's timeout."""


class Unsupported(PrismError):
    """An agent did something that the runner does not model."""
