"""An agent's directory, and the saved version from which each run starts."""

from __future__ import annotations

import os
import shutil
from contextlib import suppress
from pathlib import Path
from typing import Union

# The mode of each relative path, with a file's contents or a link's target. A version never changes.
SavedFiles = dict[Path, tuple[int, Union[bytes, str, None]]]


class Directory:
    """Keeps the saved version in memory."""

    def __init__(self, path: Path) -> None:
        self.path = path
        self.saved: SavedFiles = {}
        path.mkdir()

    def save(self) -> None:
        self.saved = {}
        for path in sorted(self.path.rglob("*")):
            name = path.relative_to(self.path)
            with suppress(FileNotFoundError):  # A parallel step has deleted it.
                if path.is_symlink():
                    self.saved[name] = 0, os.readlink(path)
                elif path.is_dir() or path.is_file():
                    self.saved[name] = path.stat().st_mode, None if path.is_dir() else path.read_bytes()

    def restore(self) -> None:
        """Recreate all files, because a killed run's threads still hold locks on the old ones."""
        shutil.rmtree(self.path)
        self.path.mkdir()
        for name, (mode, content) in self.saved.items():
            path = self.path / name
            if content is None:
                path.mkdir()
                path.chmod(mode | 0o700)
            elif isinstance(content, str):
                path.symlink_to(content)
            else:
                path.write_bytes(content)
                path.chmod(mode)
