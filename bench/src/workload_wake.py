"""A web server that listens after a delay. It answers with the milliseconds from `listen` to the request."""

import socket
import sys
import time


def serve(delay: float) -> None:
    server = socket.socket()
    server.bind(("0.0.0.0", 8000))
    time.sleep(delay)
    server.listen(16)
    listening = time.monotonic()
    while True:
        client, _ = server.accept()
        with client:
            try:
                if client.recv(65536):
                    body = f"{(time.monotonic() - listening) * 1000:.3f}"
                    client.sendall(f"HTTP/1.0 200 OK\r\nContent-Length: {len(body)}\r\n\r\n{body}".encode())
            except OSError:
                pass


serve(float(sys.argv[1]))
