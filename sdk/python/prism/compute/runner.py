"""Runs one chunk of an executor's calls. It is uploaded alone, so it must not import the package."""

from __future__ import annotations

import importlib
import itertools
import os
import pickle
import site
import struct
import sys
import traceback
from collections.abc import Callable
from pathlib import Path

RESULT_FILE = "prism-result.pickle"
MODULES_MOUNT = "/opt/prism-modules"


def python_version() -> str:
    """Return the version that determines the bytecode format."""
    return f"{sys.version_info.major}.{sys.version_info.minor}"


def pack(records: list[bytes]) -> bytes:
    """Join records behind a table of offsets, so that a task reads only its own."""
    offsets = itertools.accumulate(map(len, records), initial=8 * (len(records) + 1))
    return b"".join([struct.pack(f"<{len(records) + 1}Q", *offsets), *records])


def _unpack(path: Path, index: int) -> bytes:
    with path.open("rb") as file:
        file.seek(8 * index)
        start, end = struct.unpack("<2Q", file.read(16))
        file.seek(start)
        return file.read(end - start)


def _set_search_paths(here: str, installed: list[str]) -> None:
    """`installed` is the search path of the caller's environment, if the task uses that environment."""
    own = [path for path in sys.path if path != here]
    for path in installed:
        if path not in own:
            site.addsitedir(path)
    if installed:
        os.environ["PATH"] = os.path.dirname(sys.executable) + ":" + os.environ.get("PATH", os.defpath)
    # An image's packages were built for it, so they override the caller's copies.
    first = [MODULES_MOUNT, *installed] if installed else [*own, MODULES_MOUNT]
    sys.path[:] = dict.fromkeys([os.getcwd(), *first, *sys.path])


def _initialize(initializer: Callable[[], object]) -> None:
    try:
        initializer()
    except BaseException as error:
        from concurrent.futures.process import BrokenProcessPool

        raise BrokenProcessPool(f"the initializer raised {error!r}") from error


def main() -> None:
    """Write `(values, exception, traceback)`. As in `map`, an exception ends the chunk."""
    if (wanted := sys.argv[1]) != python_version():
        sys.exit(
            f"the caller has Python {wanted} and the task has {python_version()}; set image='python:{wanted}'"
        )
    dumps = importlib.import_module("cloudpickle").dumps
    here, result = Path(__file__).parent, Path(RESULT_FILE).absolute()
    _set_search_paths(str(here), sys.argv[2:])
    del sys.argv[1:]
    values: list[bytes] = []
    failure, trace = None, ""
    try:
        initializer, function = pickle.loads((here / "function").read_bytes())
        if initializer:
            _initialize(initializer)
        for arguments in pickle.loads(_unpack(here / "chunks", int(os.environ["PRISM_TASK_INDEX"]))):
            value = function(*arguments)
            if hasattr(value, "cr_code"):
                value = importlib.import_module("asyncio").run(value)
            values.append(dumps(value))
    except BaseException as error:
        trace = traceback.format_exc()
        try:
            failure = pickle.loads(dumps(error))
        except Exception:
            failure = RuntimeError(f"{type(error).__name__}: {error}")
    result.write_bytes(dumps((values, failure, trace)))


if __name__ == "__main__":
    main()
