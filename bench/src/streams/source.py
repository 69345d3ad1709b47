"""Greets each client on port 9000, and sends zeros to any client that replies."""

import contextlib
import selectors
import socket
import threading


def send(connection: socket.socket) -> None:
    chunk = bytes(1 << 18)
    with connection, contextlib.suppress(OSError):
        if connection.recv(1):
            while True:
                connection.sendall(chunk)


listener = socket.create_server(("127.0.0.1", 9000), backlog=1024)
selector = selectors.DefaultSelector()
selector.register(listener, selectors.EVENT_READ)
open("listening", "w").close()
while True:
    for key, _ in selector.select():
        if key.fileobj is listener:
            client, _address = listener.accept()
            client.sendall(b"+")
            selector.register(client, selectors.EVENT_READ)
        else:
            selector.unregister(key.fileobj)
            threading.Thread(target=send, args=(key.fileobj,)).start()
