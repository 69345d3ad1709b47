"""A stand-in for a node's egress proxy, which tunnels every CONNECT to one local port. Usage: proxy.py PORT TARGET_PORT

It appends each request line to ./proxied.
"""

import select
import socket
import sys
from socketserver import StreamRequestHandler, ThreadingTCPServer


class Tunnel(StreamRequestHandler):
    def handle(self) -> None:
        with open("proxied", "ab") as proxied:
            proxied.write(self.rfile.readline().rpartition(b" ")[0] + b"\n")
        while self.rfile.readline().strip():
            pass
        with socket.create_connection(("127.0.0.1", int(sys.argv[2]))) as server:
            self.wfile.write(b"HTTP/1.1 200 OK\r\n\r\n")
            peers = {server: self.request, self.request: server}
            while ready := select.select(list(peers), [], [], 60)[0]:
                if not (data := ready[0].recv(65536)):
                    return
                peers[ready[0]].sendall(data)


proxy = ThreadingTCPServer(("127.0.0.1", int(sys.argv[1])), Tunnel)
print("Listening", flush=True)
proxy.serve_forever()
