"""Uploads a job's files by digest, skipping those that the server has."""

from __future__ import annotations

import hashlib
import io
import os
from collections.abc import Callable, Iterable, Iterator, Mapping
from pathlib import Path
from typing import Any, Union

from .._dual import in_thread
from .._json import dumps
from ..errors import UsageError
from .client import Client

Content = Union[bytes, Path]
Files = Union[Iterable[Union[str, Path]], Mapping[str, Union[str, bytes, Path]]]

_CHUNK = 8 << 20
_BATCH = 8000
_PARTS_MAX = 256  # The server's limit for one request.
SKIPPED = {".git", ".venv", "__pycache__", "lost+found", "node_modules"}


def collect(files: Files) -> dict[str, Content]:
    """Map paths in the working directory to contents. A path outside the current directory keeps its name."""
    named: list[tuple[str, str | Content]]
    if isinstance(files, Mapping):
        named = list(files.items())
    else:
        paths = map(Path, [files] if isinstance(files, (str, Path)) else files)
        named = [(p.name if p.is_absolute() or ".." in p.parts else str(p), p) for p in paths]
    found: dict[str, Content] = {}
    for name, source in named:
        for path, content in _expand(Path(name), source.encode() if isinstance(source, str) else source, ()):
            if found.setdefault(path, content) != content:
                raise UsageError(f"two files would be uploaded as {path}; pass a dict of names to paths")
    return found


def _expand(name: Path, source: Content, parents: tuple[Path, ...]) -> Iterator[tuple[str, Content]]:
    if isinstance(source, bytes) or source.is_file():
        yield name.as_posix(), source
    elif not source.is_dir():
        raise UsageError(f"cannot upload {source}: it is missing, or neither a file nor a directory")
    elif source.resolve() in parents:
        raise UsageError(f"cannot upload {source}: it links to a directory that contains it")
    else:
        inside = (*parents, source.resolve())
        for child in source.iterdir():
            if child.name not in SKIPPED:
                yield from _expand(name / child.name, child, inside)


def _chunks(content: Content, offset: int = 0) -> Iterator[bytes]:
    with io.BytesIO(content) if isinstance(content, bytes) else content.open("rb") as file:
        file.seek(offset)
        yield file.read(_CHUNK)  # An empty file has one empty chunk.
        while chunk := file.read(_CHUNK):
            yield chunk


def file_entry(path: str, content: Content) -> dict[str, Any]:
    """Return a file's entry in a manifest."""
    digest, size = hashlib.sha256(), 0
    for chunk in _chunks(content):
        digest.update(chunk)
        size += len(chunk)
    executable = isinstance(content, Path) and os.access(content, os.X_OK)
    return {"path": path, "sha256": digest.hexdigest(), "size": size, "executable": executable}


async def upload_tree(client: Client, files: Mapping[str, Content]) -> str:
    """Upload files and their manifest, and return the manifest's digest."""
    entries = await in_thread(lambda: [file_entry(path, content) for path, content in files.items()])
    return await upload_manifest(client, entries, files.__getitem__)


async def upload_manifest(
    client: Client, entries: list[dict[str, Any]], source: Callable[[str], Content]
) -> str:
    """Like `upload_tree`, for entries that may include symlinks. `source` returns a path's content."""
    manifest = dumps({"entries": sorted(entries, key=lambda entry: entry["path"])})
    root = hashlib.sha256(manifest).hexdigest()
    contents = {e["sha256"]: (e["size"], source(e["path"])) for e in entries if "sha256" in e}
    contents[root] = (len(manifest), manifest)
    digests = list(contents)
    parts: list[dict[str, Any]] = []
    data = bytearray()

    async def flush() -> None:
        if parts:
            await client.call("POST", "contents", dumps(parts) + b"\n" + data)
        parts.clear()
        data.clear()

    for start in range(0, len(digests), _BATCH):
        missing = await client.call("POST", "contents/missing", {"sha256": digests[start : start + _BATCH]})
        for item in missing["items"]:
            (size, content), offset = contents[item["sha256"]], item["offset"]
            for chunk in _chunks(content, offset):
                parts.append({"sha256": item["sha256"], "size": size, "offset": offset, "length": len(chunk)})
                data.extend(chunk)
                offset += len(chunk)
                if len(data) >= _CHUNK or len(parts) == _PARTS_MAX:
                    await flush()
        await flush()
    return root
