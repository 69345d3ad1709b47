"""An actor that writes random files, and reports a digest of them."""

import hashlib
import os
from pathlib import Path

import prism

FILE_BYTES = 128 << 10
ROOT = Path("/agent/files")


@prism.step
def write_files(count: int) -> None:
    ROOT.mkdir(exist_ok=True)
    for number in range(count):
        (ROOT / f"{number:05}").write_bytes(os.urandom(FILE_BYTES))


def digest() -> str:
    hashed = hashlib.sha256()
    for path in sorted(ROOT.iterdir()):
        hashed.update(path.read_bytes())
    return hashed.hexdigest()


class Files(prism.Actor):
    @prism.on_message
    def write(self, count: int) -> str:
        write_files(count)
        return digest()


Files.serve()
