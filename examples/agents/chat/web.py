"""Serves the page on loopback, and gives each visitor a browser token for their own agent."""

import hashlib
import json
import os
import secrets
import sys
import urllib.request
from http.cookies import SimpleCookie
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

API, TOKEN = os.environ["PRISM_API"].rstrip("/"), os.environ["PRISM_TOKEN"]
FILES = {
    "/": ("index.html", "text/html"),
    "/chat.js": ("chat.js", "text/javascript"),
    "/chat.css": ("chat.css", "text/css"),
}


class Handler(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        if self.path not in FILES:
            return self.send_error(404)
        name, kind = FILES[self.path]
        policy = f"default-src 'self'; connect-src 'self' {API}; img-src data:; frame-ancestors 'none'"
        body = (Path(__file__).parent / "page" / name).read_bytes()
        self.reply(body, {"Content-Type": f"{kind}; charset=utf-8", "Content-Security-Policy": policy})

    def do_POST(self) -> None:
        # Another site must not replace a visitor's cookie.
        if self.path != "/session" or self.headers.get("Sec-Fetch-Site", "same-origin") != "same-origin":
            return self.send_error(404)
        # A real application takes the user from its login. Agent names are not secret, hence the hash.
        cookie = SimpleCookie(self.headers.get("Cookie", "")).get("visitor")
        visitor = cookie.value if cookie and cookie.value.isalnum() else secrets.token_hex(16)
        agent = f"{API}/api/v1/agents/chat%2F{hashlib.sha256(visitor.encode()).hexdigest()[:16]}"
        body = json.dumps({"kind": "browser", "approve": True}).encode()
        request = urllib.request.Request(f"{agent}/tokens", body, {"Content-Type": "application/json"})
        request.add_unredirected_header("Authorization", f"Bearer {TOKEN}")
        try:
            with urllib.request.urlopen(request, timeout=30) as response:
                session = {"agent": agent, "token": json.load(response)["token"]}
        except OSError as error:
            return self.send_error(502, f"cannot create a token: {error}")
        remember = f"visitor={visitor}; HttpOnly; SameSite=Strict; Max-Age=31536000"
        self.reply(json.dumps(session).encode(), {"Content-Type": "application/json", "Set-Cookie": remember})

    def reply(self, body: bytes, headers: dict[str, str]) -> None:
        self.send_response(200)
        for name, value in {**headers, "Cache-Control": "no-store"}.items():
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(body)


with ThreadingHTTPServer(("127.0.0.1", int(sys.argv[1]) if sys.argv[1:] else 8398), Handler) as server:
    print(f"Open http://127.0.0.1:{server.server_port}", file=sys.stderr)
    server.serve_forever()
