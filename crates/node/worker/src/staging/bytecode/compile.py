"""Compiles the listed files that have no valid bytecode. Runs in a sandbox, under the user's Python.

The first argument names a file of NUL-terminated paths. The second names the output, which has a
line with the cache tag, and then a record for each compiled file: its index in the list, the
length of its bytecode, and the bytecode.
"""

import marshal
import os
import resource
import struct
import sys
from importlib.util import MAGIC_NUMBER, cache_from_source

# Below the limit of the sandbox, so that a huge module raises MemoryError and the others continue.
ADDRESS_SPACE_BYTES = 448 << 20
# These caches do not depend on the time of their source.
HASH_BASED_HEADERS = (MAGIC_NUMBER + b"\x01", MAGIC_NUMBER + b"\x03")


def has_valid_cache(path: str, header: bytes) -> bool:
    try:
        with open(cache_from_source(path), "rb") as cache:
            found = cache.read(len(header))
    except OSError:
        return False
    return found == header or found[:5] in HASH_BASED_HEADERS


def missing_bytecode(path: str) -> bytes:
    status = os.stat(path)
    modified, size = int(status.st_mtime) & 0xFFFFFFFF, status.st_size & 0xFFFFFFFF
    header = MAGIC_NUMBER + struct.pack("<III", 0, modified, size)
    if has_valid_cache(path, header):
        return b""
    with open(path, "rb") as source:
        text = source.read()
    try:
        return header + marshal.dumps(compile(text, path, "exec", dont_inherit=True))
    except (SyntaxError, ValueError, OverflowError, RecursionError, MemoryError):
        # Packages ship templates and code for other versions. An import reports the error.
        return b""


def main() -> None:
    if sys.hexversion < 0x03070000:
        sys.exit("this Python has another bytecode header")
    resource.setrlimit(resource.RLIMIT_AS, (ADDRESS_SPACE_BYTES, ADDRESS_SPACE_BYTES))
    with open(sys.argv[1], "rb") as listing:
        paths = listing.read().split(b"\0")[:-1]
    with open(sys.argv[2], "wb") as output:
        output.write(sys.implementation.cache_tag.encode() + b"\n")
        for index, path in enumerate(paths):
            bytecode = missing_bytecode(os.fsdecode(path))
            if bytecode:
                output.write(struct.pack("<II", index, len(bytecode)) + bytecode)


main()
