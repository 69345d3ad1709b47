"""Serves the repositories of the working directory over HTTPS, to clients that have the secret."""
import os
import ssl
import subprocess
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer


class Git(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def do_GET(self):
        if self.headers["Authorization"] != "Bearer open-sesame":
            return self.send_error(401)
        path, _, query = self.path.partition("?")
        request = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        env = dict(os.environ, GIT_PROJECT_ROOT=os.getcwd(), GIT_HTTP_EXPORT_ALL="1", REQUEST_METHOD=self.command,
                   PATH_INFO=path, QUERY_STRING=query, CONTENT_TYPE=self.headers.get("Content-Type", ""))
        # The repository may belong to the account that runs the test's script.
        backend = ["git", "-c", "safe.directory=*", "http-backend"]
        reply = subprocess.run(backend, input=request, env=env, stdout=subprocess.PIPE, check=True).stdout
        head, _, body = reply.partition(b"\r\n\r\n")
        self.wfile.write(b"HTTP/1.1 200 OK\r\n%s\r\nContent-Length: %d\r\n\r\n%s" % (head, len(body), body))

    do_POST = do_GET


server = ThreadingHTTPServer(("11.0.0.2", 8443), Git)
tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
tls.load_cert_chain("web.pem", "web.key")
server.socket = tls.wrap_socket(server.socket, server_side=True, do_handshake_on_connect=False)
server.serve_forever()
