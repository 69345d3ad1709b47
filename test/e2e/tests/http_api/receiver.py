"""Takes webhooks and verifies them. Answers with the status in the file `status-JOB`, or 200, and notes `STATUS ID TEXT` in `got`.

Keeps its answer back while there is a file `hold`. Speaks TLS if it is given a certificate and its key.
"""

import http.server
import ssl
import sys
import time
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
        while Path("hold").exists():
            time.sleep(0.05)
        self.send_response(status)
        self.send_header("content-length", "0")
        self.end_headers()


server = http.server.HTTPServer(("127.0.0.1", 0), Receiver)
scheme = "https" if sys.argv[1:] else "http"
if scheme == "https":
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(*sys.argv[1:])
    server.socket = context.wrap_socket(server.socket, server_side=True)
Path("url").write_text(f"{scheme}://localhost:{server.server_port}/hook")
server.serve_forever()
