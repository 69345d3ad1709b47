"""Clients of server.py. None of them retries.

client.py udp HOST PORT    prints the answer to one datagram
client.py dns SERVER NAME  prints the last IPv4 address of a name
client.py MODE HOST:PORT   sends requests until the file `stop` exists, and prints each new answer

Modes: `fresh` connects for each request. `keep-alive` reconnects only if a response asks for that.
`pinned` is like `keep-alive`, but its answers identify the connection that the server sees.
"""

import socket
import sys
import time
from http.client import HTTPConnection
from pathlib import Path


def send_datagram(host: str, port: int) -> None:
    with socket.socket(type=socket.SOCK_DGRAM) as udp:
        udp.settimeout(10)
        udp.connect((host, port))
        udp.send(b"hello")
        print(udp.recv(64).decode())


def resolve(server: str, name: str) -> None:
    header = bytes.fromhex("0007 0100 0001 0000 0000 0000")
    labels = b"".join(bytes([len(label)]) + label for label in name.encode().split(b"."))
    with socket.socket(type=socket.SOCK_DGRAM) as udp:
        udp.settimeout(10)
        udp.connect((server, 53))
        udp.send(header + labels + bytes.fromhex("00 0001 0001"))
        print(socket.inet_ntoa(udp.recv(512)[-4:]))


def send_requests(mode: str, address: str) -> None:
    connection = HTTPConnection(address, timeout=60)
    seen: set[bytes] = set()
    deadline = time.monotonic() + 900
    is_last = False
    while not is_last:
        assert time.monotonic() < deadline, "the test did not stop this client"
        is_last = Path("stop").exists()
        # A proxy cannot hide a failed POST by repeating it. The delay keeps a request open nearly all the time.
        connection.request("POST", "/peer" if mode == "pinned" else "/", b"0.03", {"Host": "web.test"})
        response = connection.getresponse()
        answer = response.read()
        assert response.status == 200, (mode, address, response.status, answer)
        if answer not in seen:
            seen.add(answer)
            print(answer.decode(), end="", flush=True)
        if mode == "fresh":
            connection.close()


if sys.argv[1] == "udp":
    send_datagram(sys.argv[2], int(sys.argv[3]))
elif sys.argv[1] == "dns":
    resolve(sys.argv[2], sys.argv[3])
else:
    send_requests(sys.argv[1], sys.argv[2])
