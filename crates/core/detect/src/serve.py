"""Serves the working directory, with validators, compression and ranges. Needs only Python 3.8.

It serves no listings, hidden files or links that leave the directory. `--fallback PAGE` answers unknown pages.
"""

from __future__ import annotations

import gzip
import hashlib
import mimetypes
import os
import re
import sys
import threading
from collections import OrderedDict
from functools import lru_cache
from http.server import BaseHTTPRequestHandler
from socketserver import ThreadingTCPServer
from typing import BinaryIO
from urllib.parse import unquote

FALLBACK = sys.argv[sys.argv.index("--fallback") + 1] if "--fallback" in sys.argv else None
# Frameworks reserve these directories for files that are named after their content.
IMMUTABLE = ("_app/immutable/", "_astro/", "_next/static/")
COMPRESSIBLE = re.compile(r"^text/|json|xml$|javascript|wasm|^font/(ttf|otf)|icon$")
COMPRESSED_SIZES = range(256, 16 << 20)
CACHE_BYTES = 32 << 20
# Minimal images have no /etc/mime.types.
TYPES = {
    ".avif": "image/avif",
    ".js": "text/javascript",
    ".map": "application/json",
    ".mjs": "text/javascript",
    ".otf": "font/otf",
    ".ttf": "font/ttf",
    ".wasm": "application/wasm",
    ".webmanifest": "application/manifest+json",
    ".webp": "image/webp",
    ".woff": "font/woff",
    ".woff2": "font/woff2",
}

compressed_files: OrderedDict[str, bytes] = OrderedDict()
compression_lock = threading.Lock()


@lru_cache(maxsize=16384)
def digest(path: str, _version: tuple[int, ...]) -> str:
    """Hashes the content. Dates cannot validate a copy, because a rollback brings older files back."""
    state = hashlib.sha256()
    with open(path, "rb") as file:
        for block in iter(lambda: file.read(1 << 18), b""):
            state.update(block)
    return state.hexdigest()[:32]


def compressed(file: BinaryIO, key: str) -> bytes:
    body = compressed_files.get(key)
    if body is not None:
        return body
    # Compressing one file at a time bounds the memory.
    with compression_lock:
        if key not in compressed_files:
            compressed_files[key] = gzip.compress(file.read(), 6, mtime=0)
            while sum(map(len, compressed_files.values())) > CACHE_BYTES:
                compressed_files.popitem(last=False)
        return compressed_files[key]


def is_hidden(path: str) -> bool:
    parts = path.split("/") + os.path.relpath(os.path.realpath(path)).split("/")
    return any(part.startswith(".") and part not in (".", ".well-known") for part in parts)


def is_served(path: str) -> bool:
    return os.path.isfile(path) and not is_hidden(path)


def content_type(path: str) -> str:
    guessed, encoding = mimetypes.guess_type(path)
    known = TYPES.get(os.path.splitext(path)[1].lower(), guessed)
    return known if known and not encoding else "application/octet-stream"


def accepts_gzip(header: str) -> bool:
    codings = {name: rest for name, _, rest in (it.partition(";") for it in header.lower().replace(" ", "").split(","))}
    return not re.fullmatch(r"q=0(\.0*)?", codings.get("gzip", codings.get("*", "q=0")))


def requested_range(header: str, size: int) -> range | None:
    """Returns None to send the whole file, as for several ranges, and an empty range if no byte matches."""
    match = re.fullmatch(r"bytes=([0-9]{0,19})-([0-9]{0,19})", header.strip())
    if not match or not any(match.groups()):
        return None
    first, last = match.groups()
    if not first:
        return range(max(size - int(last), 0), size)
    if last and int(last) < int(first):
        return None
    return range(int(first), min(int(last) + 1, size) if last else size)


class SiteHandler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True
    timeout = 120

    def do_GET(self) -> None:
        if self.headers.get("Content-Length", "0") != "0" or "Transfer-Encoding" in self.headers:
            self.close_connection = True
        target, mark, query = self.path.partition("?")
        path = unquote(target, errors="surrogateescape").lstrip("/")
        index = os.path.join(path, "index.html")
        name = path if path and not path.endswith("/") else index
        if is_served(name):
            self.send_file(name, 200)
        elif is_served(index):
            # Browsers read two leading slashes or backslashes as another host.
            location = "/" + target.lstrip("/").replace("\\", "%5C") + "/" + mark + query
            self.send_head(301, {"Location": location, "Cache-Control": "no-cache"}, 0)
        elif is_served(name + ".html"):
            self.send_file(name + ".html", 200)
        elif FALLBACK and "text/html" in self.headers.get("Accept", "") and is_served(FALLBACK):
            self.send_file(FALLBACK, 200)
        elif is_served("404.html"):
            self.send_file("404.html", 404)
        else:
            self.send_error(404)

    do_HEAD = do_GET

    def refuse_method(self) -> None:
        self.send_head(405, {"Allow": "GET, HEAD", "Connection": "close"}, 0)

    do_POST = do_PUT = do_PATCH = do_DELETE = do_OPTIONS = refuse_method

    def send_head(self, status: int, headers: dict[str, str], length: int | None) -> None:
        self.send_response(status)
        for name, value in headers.items():
            self.send_header(name, value)
        if length is not None:
            self.send_header("Content-Length", str(length))
        self.end_headers()

    def send_file(self, path: str, status: int) -> None:
        with open(path, "rb") as file:
            stat = os.fstat(file.fileno())
            size, kind = stat.st_size, content_type(path)
            key = digest(path, (stat.st_ino, stat.st_ctime_ns, size))
            part = None
            if status == 200 and self.command == "GET" and self.headers.get("If-Range", f'"{key}"') == f'"{key}"':
                part = requested_range(self.headers.get("Range", ""), size)
            is_gzip = part is None and size in COMPRESSED_SIZES and bool(COMPRESSIBLE.search(kind))
            is_gzip = is_gzip and accepts_gzip(self.headers.get("Accept-Encoding", ""))
            tag = f'"{key}-gzip"' if is_gzip else f'"{key}"'
            lifetime = "public, max-age=31536000, immutable" if path.startswith(IMMUTABLE) else "no-cache"
            headers = {"ETag": tag, "Cache-Control": lifetime, "Vary": "Accept-Encoding"}
            known = re.findall(r'"[^"]*"|\*', self.headers.get("If-None-Match", ""))
            if status == 200 and (tag in known or "*" in known):
                return self.send_head(304, headers, None)
            if part is not None and part.start >= part.stop:
                return self.send_head(416, {"Content-Range": f"bytes */{size}"}, 0)
            headers.update({"Content-Type": kind, "Accept-Ranges": "bytes"})
            if part is not None:
                status, headers["Content-Range"] = 206, f"bytes {part.start}-{part.stop - 1}/{size}"
            if is_gzip:
                body = compressed(file, key)
                self.send_head(status, {**headers, "Content-Encoding": "gzip"}, len(body))
                if self.command == "GET":
                    self.wfile.write(body)
            else:
                part = part or range(size)
                self.send_head(status, headers, len(part))
                if self.command == "GET" and part:
                    self.connection.sendfile(file, part.start, len(part))

    def handle(self) -> None:
        try:
            super().handle()
        except ConnectionError:
            # Browsers abandon downloads routinely, for example to seek in a video.
            pass


class SiteServer(ThreadingTCPServer):
    allow_reuse_address = True
    daemon_threads = True
    request_queue_size = 1024


if __name__ == "__main__":
    SiteServer(("", int(os.environ["PORT"])), SiteHandler).serve_forever()
