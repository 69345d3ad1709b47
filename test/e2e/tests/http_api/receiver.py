"""Takes webhooks and verifies them. Answers with the status in the file `status-JOB`, or 200, and notes `STATUS ID TEXT` in `got`."""

import http.server
from pathlib import Path

from standardwebhooks import Webhook


class Receiver(http.server.BaseHTTPRequestHandler):
    def do_POST(self):
        body = self.rfile.read(int(self.headers["content-length"]))
        message = Webhook(Path("secret").read_text().strip()).verify(body, dict(self.headers))
        told = Path("status-" + message["text"].split(":")[0])
        status = int(told.read_text()) if told.exists() else 200
        with open("got", "a") as got:
            print(status, self.headers["webhook-id"], message["text"], file=got)
        self.send_response(status)
        self.send_header("content-length", "0")
        self.end_headers()


server = http.server.HTTPServer(("127.0.0.1", 0), Receiver)
Path("url").write_text(f"http://localhost:{server.server_port}/hook")
server.serve_forever()
