"""Stands in for EC2's metadata service. Each time the file `notice` appears, one machine gets a spot notice."""

from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path


class MetadataHandler(BaseHTTPRequestHandler):
    def answer(self, status: int, body: bytes) -> None:
        self.send_response(status)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def do_PUT(self) -> None:
        self.answer(200, b"token")

    def do_GET(self) -> None:
        notice = Path("notice")
        if not notice.exists():
            return self.answer(404, b"")
        notice.unlink()
        self.answer(200, b'{"action": "terminate", "time": "soon"}')

    def log_message(self, format: str, *args: object) -> None:
        pass


HTTPServer(("127.0.0.1", 8169), MetadataHandler).serve_forever()
