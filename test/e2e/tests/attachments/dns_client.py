"""Prints the number of answers for many.test, and whether they are truncated, for each transport."""
import socket
import struct

SERVER = (open("/etc/resolv.conf").read().split()[1], 53)


def query(edns):
    header = struct.pack(">6H", 7, 0x100, 1, 0, 0, edns)
    return header + b"\4many\4test\0\0\1\0\1" + struct.pack(">BHHIH", 0, 41, 1232, 0, 0) * edns


def report(reply):
    print(reply[7], "truncated" if reply[2] & 2 else "whole")


udp = socket.socket(type=socket.SOCK_DGRAM)
udp.settimeout(60)
for edns in (0, 1):
    udp.sendto(query(edns), SERVER)
    report(udp.recv(4096))

tcp = socket.create_connection(SERVER, 60)
tcp.sendall((struct.pack(">H", len(query(0))) + query(0)) * 2)
replies = tcp.makefile("rb")
for _ in range(2):
    report(replies.read(int.from_bytes(replies.read(2), "big")))
