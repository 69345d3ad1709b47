"""Runs one chunk of an executor's calls. It is uploaded alone, so it must not import the package."""

from __future__ import annotations

import importlib
import os
import pickle
import sys
import traceback
from pathlib import Path

RESULT_FILE = "prism-result.pickle"


def python_version() -> str:
    """Return the version that determines the bytecode format."""
    return f"{sys.version_info.major}.{sys.version_info.minor}"


def main() -> None:
    """Write `(values, exception, traceback)`. As in `map`, an exception ends the chunk."""
    if (wanted := sys.argv[1]) != python_version():
        sys.exit(
            f"the caller has Python {wanted} and the task has {python_version()}; set image='python:{wanted}'"
        )
    dumps = importlib.import_module("cloudpickle").dumps
    here, result = Path(__file__).parent, Path(RESULT_FILE).absolute()
    sys.path.insert(0, os.getcwd())
    values: list[bytes] = []
    failure, trace = None, ""
    try:
        function = pickle.loads((here / "function").read_bytes())
        for arguments in pickle.loads((here / "chunks" / os.environ["PRISM_TASK_INDEX"]).read_bytes()):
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
