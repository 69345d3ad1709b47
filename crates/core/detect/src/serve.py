"""Serves the working directory, without listings, hidden files or links that leave it."""

import os
import sys
from http.server import SimpleHTTPRequestHandler
from socketserver import ThreadingTCPServer


class SiteHandler(SimpleHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True
    timeout = 120

    def translate_path(self, path: str) -> str:
        # After a rollback, the current file is older than the browser's copy.
        del self.headers["If-Modified-Since"]
        file = super().translate_path(path)
        if "\0" in file:
            return ""
        if file.endswith("/"):
            file += "index.html"
        if not os.path.exists(file):
            if os.path.isfile(file + ".html"):
                file += ".html"
            elif "--single-page" in sys.argv and "text/html" in self.headers.get("Accept", ""):
                file = "index.html"
        parts = os.path.relpath(os.path.realpath(file)).split("/")
        return "" if any(p.startswith(".") and p != ".well-known" for p in parts) else file

    def list_directory(self, path: object) -> None:
        self.send_error(404)

    def end_headers(self) -> None:
        self.send_header("Cache-Control", "no-cache")
        super().end_headers()


class SiteServer(ThreadingTCPServer):
    allow_reuse_address = True
    daemon_threads = True
    request_queue_size = 1024


SiteServer(("", int(os.environ["PORT"])), SiteHandler).serve_forever()
