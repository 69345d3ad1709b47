"""A loopback stand-in for a bucket and its credential endpoints. Objects are files in `bucket/`; `access-key` holds the valid key."""
import json
from datetime import datetime, timezone
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from urllib.parse import parse_qsl, unquote, urlsplit
from xml.sax.saxutils import escape

ROLES = "/latest/meta-data/iam/security-credentials/"
ROOT = Path("bucket")


def listing(query):
    """Returns one object per page."""
    keys = sorted(str(file.relative_to(ROOT)) for file in ROOT.rglob("*") if file.is_file())
    keys = [key for key in keys if key.startswith(query["prefix"]) and key > query.get("continuation-token", "")]
    body = ""
    if keys:
        key, stat = escape(keys[0]), (ROOT / keys[0]).stat()
        time = datetime.fromtimestamp(stat.st_mtime, timezone.utc).isoformat()
        body = f"<Contents><Key>{key}</Key><Size>{stat.st_size}</Size><LastModified>{time}</LastModified><ETag>{stat.st_mtime_ns}</ETag></Contents>"
        body += f"<NextContinuationToken>{key}</NextContinuationToken>"
    return f'<ListBucketResult xmlns="http://s3.amazonaws.com/doc/2006-03-01/">{body}</ListBucketResult>'.encode()


class Handler(BaseHTTPRequestHandler):
    def log_message(self, *_):
        pass

    def respond(self, path, query, body):
        key = Path("access-key").read_text().strip()
        has_session = self.headers["X-aws-ec2-metadata-token"] == "session"
        if (self.command, path) == ("PUT", "/latest/api/token"):
            return 200, b"session"
        if has_session and path == ROLES:
            return 200, b"worker"
        if (has_session and path == ROLES + "worker") or (path, self.headers["Authorization"]) == ("/credentials", "pod"):
            return 200, json.dumps({"AccessKeyId": key, "SecretAccessKey": "s", "Token": "t", "Expiration": "2999-01-01T00:00:00Z"}).encode()
        if not query.get("X-Amz-Credential", "").startswith(key + "/") or query.get("X-Amz-Security-Token") != "t":
            return 403, b""
        if "list-type" in query:
            part, is_snapshots, _ = query["prefix"].partition("/snapshots")
            if is_snapshots and Path("listing-outage").exists() and (ROOT / part / "config").exists():
                return 503, b""
            return 200, listing(query)
        file = Path(path.lstrip("/"))
        if self.command == "GET" and Path("read-outage").exists():
            with open("failed-downloads", "a") as log:
                print(path, file=log)
            return 500, b""
        if self.command == "PUT":
            if Path("read-only").exists():
                return 403, b""
            if "/data/" in path and Path("outage").exists():
                with open("failed-uploads", "a") as log:
                    print(path, file=log)
                return 500, b""
            file.parent.mkdir(parents=True, exist_ok=True)
            file.write_bytes(body)
            return 200, b""
        if self.command == "DELETE":
            file.unlink(missing_ok=True)
            return 204, b""
        if not file.is_file():
            return 404, b""
        if "Range" in self.headers:
            first, last = map(int, self.headers["Range"][6:].split("-"))
            return 206, file.read_bytes()[first : last + 1]
        return 200, file.read_bytes()

    def do_GET(self):
        url = urlsplit(self.path)
        sent = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        status, body = self.respond(unquote(url.path), dict(parse_qsl(url.query)), sent)
        self.send_response(status)
        self.send_header("Content-Length", len(body))
        file = Path(unquote(url.path).lstrip("/"))
        if file.is_file():
            self.send_header("Last-Modified", self.date_time_string(int(file.stat().st_mtime)))
            self.send_header("ETag", f'"{file.stat().st_mtime_ns}"')
        self.send_header("Connection", "close")
        self.end_headers()
        if self.command != "HEAD":
            self.wfile.write(body)

    do_PUT = do_HEAD = do_DELETE = do_GET


server = ThreadingHTTPServer(("127.0.0.1", 0), Handler)
Path("bucket-url").write_text(f"http://127.0.0.1:{server.server_port}")
server.serve_forever()
