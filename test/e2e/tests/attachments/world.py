"""All that is out there, in a network namespace: web servers, a proxy, an echo by UDP, and a name server that lies."""
import ipaddress
import select
import socket
import ssl
import struct
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

NAMES = {"good.test": "11.0.0.2", "twin.test": "11.0.0.2", "other.test": "11.0.0.3", "six.test": "2a00:1::2",
         "metadata.test": "169.254.169.254", "lan.test": "10.0.0.2", "node.test": "11.0.0.1", "loop.test": "127.0.0.1"}


class Web(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def log_message(self, *_):
        print(self.headers["Host"], self.headers["Authorization"], file=open("served", "a"))

    def do_GET(self):
        body = b"x" * 30_000_000 if self.path == "/large" else b"hello"
        self.send_response(302 if self.path.startswith("/to/") else 200)
        self.send_header("Location", "http://" + self.path[4:])
        self.send_header(*(("Connection", "close") if self.path == "/unsized" else ("Content-Length", len(body))))
        self.end_headers()
        self.wfile.write(body)


class Proxy(BaseHTTPRequestHandler):
    """Needs the login me:word, and leads to the web server under any name."""

    def log_message(self, *_):
        pass

    def admit(self):
        print(self.command, self.path, file=open("proxied", "a"))
        admitted = self.headers["Proxy-Authorization"] == "Basic bWU6d29yZA=="
        self.send_response(200 if admitted else 407)
        self.end_headers()
        return admitted

    def do_GET(self):
        if self.admit():
            self.wfile.write(b"forwarded")

    def do_CONNECT(self):
        if not self.admit():
            return
        with socket.create_connection(("127.0.0.1", 443)) as server:
            other = {server: self.connection, self.connection: server}
            while (ready := select.select(list(other), [], [], 60)[0]) and (data := ready[0].recv(65536)):
                other[ready[0]].sendall(data)


def resolve(query):
    end, labels = 12, []
    while query[end]:
        labels.append(query[end + 1 : end + 1 + query[end]].decode())
        end += 1 + query[end]
    print(".".join(labels), file=open("resolved", "a"))
    if labels[0] == "unresolved":
        return query[:2] + struct.pack(">5H", 0x8183, 1, 0, 0, 0) + query[12 : end + 5]
    address = ipaddress.ip_address(NAMES.get(".".join(labels), "11.0.0.3")).packed
    kind = 1 if len(address) == 4 else 28
    answers = int(query[end + 2] == kind)
    record = struct.pack(">3HIH", 0xC00C, kind, 1, 0, len(address)) + address
    return query[:2] + struct.pack(">5H", 0x8180, 1, answers, 0, 0) + query[12 : end + 5] + record * answers


def datagrams(sock, answer):
    while True:
        data, sender = sock.recvfrom(2000)
        sock.sendto(answer(data), sender)


for port, answer in [(53, resolve), (7, bytes)]:
    sock = socket.socket(type=socket.SOCK_DGRAM)
    sock.bind(("11.0.0.2", port))
    threading.Thread(target=datagrams, args=(sock, answer)).start()
ThreadingHTTPServer.address_family = socket.AF_INET6
for port in [3128, 443, 81, 80]:
    server = ThreadingHTTPServer(("::", port), Proxy if port == 3128 else Web)
    if port == 443:
        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        tls.load_cert_chain("web.pem", "web.key")
        server.socket = tls.wrap_socket(server.socket, server_side=True, do_handshake_on_connect=False)
    threading.Thread(target=server.serve_forever).start()
