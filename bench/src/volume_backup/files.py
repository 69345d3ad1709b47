"""Usage: files.py create|change DIRECTORY COUNT BYTES

Creates files that compress to about half and share no chunks, or changes 1% of their bytes.
"""

import random
import sys
from pathlib import Path

action, root, count, size = sys.argv[1], Path(sys.argv[2]), int(sys.argv[3]), int(sys.argv[4])
random.seed(action)


def contents(length):
    pages = (random.randbytes(2048) + b"a row of a table" * 128 for _ in range(0, length, 4096))
    return b"".join(pages)[:length]


for index in range(count):
    path = root / str(index // 100) / str(index)
    if action == "create":
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(contents(size))
    elif count < 100:
        # As in a database, every large file changes a little.
        with path.open("r+b") as file:
            file.seek(random.randrange(size - size // 100))
            file.write(contents(size // 100))
    elif index % 100 == 0:
        path.write_bytes(contents(size))
