"""Finds the caller's own modules: those that it imports from outside its installed packages."""

from __future__ import annotations

import dis
import importlib.util
import io
import os
import re
import sys
from collections.abc import Callable, Iterator
from pathlib import Path
from types import CodeType
from typing import Any

from .environment import installed_paths, is_inside
from .uploads import SKIPPED

_DATA_BYTES_MAX = 1 << 20
_IMPORT = re.compile(r"\b(?:from +(\w*)[\w.]* +import\b|import +([\w., ]+))")


def recording_dumps(imports: set[str]) -> Callable[[object], bytes]:
    """Return a `cloudpickle.dumps` that adds the modules that the pickled code imports to `imports`."""
    base: Any = importlib.import_module("cloudpickle").Pickler

    class Pickler(base):  # type: ignore[misc]
        def reducer_override(self, value: object) -> Any:
            if isinstance(value, CodeType):
                imports.update(op.argval for op in dis.get_instructions(value) if op.opname == "IMPORT_NAME")
            return super().reducer_override(value)

    def dumps(value: object) -> bytes:
        buffer = io.BytesIO()
        Pickler(buffer).dump(value)
        return buffer.getvalue()

    return dumps


def find(imports: set[str]) -> dict[str, Path]:
    """Return the files of the local modules that are loaded or in `imports`, and of their own imports."""
    installed, seen = installed_paths(), {"", "__main__", "__mp_main__"}
    names = [*sys.modules.copy(), *imports]
    found: dict[str, Path] = {}
    while names:
        if (name := names.pop().partition(".")[0]) in seen:
            continue
        seen.add(name)
        for target, path in _files(name, installed):
            found.setdefault(target, path)
            if path.suffix == ".py":
                for package, modules in _IMPORT.findall(path.read_text("utf-8", "replace")):
                    names += [package, *(module.strip().partition(" ")[0] for module in modules.split(","))]
    return found


def _files(name: str, installed: list[str]) -> Iterator[tuple[str, Path]]:
    try:
        spec = importlib.util.find_spec(name)
    except (ImportError, ValueError):  # The module was created at run time.
        return
    if spec is None:
        return
    origin = [spec.origin] if spec.origin and spec.has_location else []
    for location in map(os.path.abspath, spec.submodule_search_locations or origin):
        if is_inside(location, installed):
            continue
        if os.path.isfile(location):
            yield name + Path(location).suffix, Path(location)
        else:
            # Any directory can be imported as a namespace package, so those contribute only code.
            for path in _package_files(location, with_data=bool(origin)):
                yield f"{name}/{path.relative_to(location).as_posix()}", path


def _package_files(root: str, with_data: bool) -> Iterator[Path]:
    for directory, children, files in os.walk(root, followlinks=True):
        if "pyvenv.cfg" in files:
            children.clear()
            continue
        children[:] = [name for name in children if _should_search(Path(directory, name))]
        for path in (Path(directory, name) for name in files if not name.startswith(".")):
            is_code = path.suffix == ".py" or ".so" in path.suffixes
            if path.is_file() and (is_code or (with_data and path.stat().st_size <= _DATA_BYTES_MAX)):
                yield path


def _should_search(directory: Path) -> bool:
    if directory.name in SKIPPED or directory.name.startswith("."):
        return False
    if not os.path.islink(directory):
        return True
    # A link to anything but a subpackage often leads to a large data set.
    is_package = os.path.isfile(directory / "__init__.py")
    return is_package and not any(map(directory.samefile, directory.parents))
