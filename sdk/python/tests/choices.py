"""A union of two dataclasses with the same fields."""

from dataclasses import dataclass
from typing import Union


@dataclass(frozen=True)
class Keep:
    path: str


@dataclass(frozen=True)
class Delete:
    path: str


Choice = Union[Keep, Delete]
