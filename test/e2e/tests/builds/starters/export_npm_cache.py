"""Turns npm's cache into a registry that a static web server can serve.

Usage: export_npm_cache.py CACHE UPSTREAM_URL DIRECTORY URL
"""

import base64
import json
import sys
from pathlib import Path
from urllib.parse import unquote


def responses(cache: Path, upstream: str) -> dict[str, Path]:
    """Maps each path of the registry to its largest response, as npm also caches abbreviated metadata."""
    found: dict[str, Path] = {}
    for bucket in cache.glob("index-v5/*/*/*"):
        for line in filter(None, bucket.read_text().splitlines()):
            entry = json.loads(line.partition("\t")[2])
            path = unquote(entry["key"].partition(upstream)[2])
            if not path or not entry.get("integrity"):
                continue
            algorithm, _, encoded = entry["integrity"].split()[0].partition("-")
            digest = base64.b64decode(encoded).hex()
            file = cache / "content-v2" / algorithm / digest[:2] / digest[2:4] / digest[4:]
            if path not in found or file.stat().st_size > found[path].stat().st_size:
                found[path] = file
    return found


def main(cache: str, upstream: str, directory: str, url: str) -> None:
    upstream = upstream.rstrip("/") + "/"
    for path, file in responses(Path(cache, "_cacache"), upstream).items():
        target, content = Path(directory, path), file.read_bytes()
        if not path.endswith(".tgz"):
            # A package's URL is also the directory of its archives.
            target, content = target / "index.html", content.replace(upstream.encode(), url.encode())
        target.parent.mkdir(parents=True, exist_ok=True)
        target.write_bytes(content)


if __name__ == "__main__":
    main(*sys.argv[1:])
