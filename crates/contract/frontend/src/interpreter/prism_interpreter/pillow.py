"""Turns Pillow's `show()` into a result. Pillow would prefer any desktop viewer that it finds."""

from __future__ import annotations

import io
from importlib.machinery import ModuleSpec, PathFinder
from typing import Any, Callable, Sequence

from .protocol import Event
from .results import result_event

PNG_MODES = ("1", "L", "LA", "I;16", "P", "RGB", "RGBA")


class PillowViewer:
    """A viewer, and the import hook that registers it once a cell uses Pillow."""

    def __init__(self, emit: Callable[[Event], None]) -> None:
        self._emit = emit

    def show(self, image: Any, **_options: object) -> bool:
        png = io.BytesIO()
        (image if image.mode in PNG_MODES else image.convert("RGB")).save(png, "PNG")
        bundle: dict[str, object] = {"text/plain": repr(image), "image/png": png.getvalue()}
        self._emit(result_event(bundle, is_main=False))
        return True

    def find_spec(self, name: str, path: Sequence[str] | None, _target: object = None) -> ModuleSpec | None:
        spec = PathFinder.find_spec(name, path) if name == "PIL.ImageShow" else None
        if spec is None:
            return None
        loader: Any = spec.loader
        load = loader.exec_module

        def load_and_register(module: Any) -> None:
            del loader.exec_module
            load(module)
            module.register(self, 0)

        loader.exec_module = load_and_register
        return spec
