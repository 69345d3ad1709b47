#!/usr/bin/python3 -IS
"""Brings up the loopback interface of a new network namespace. Usage: loopback-up"""

import fcntl
import socket
import struct

SIOCSIFFLAGS, IFF_UP = 0x8914, 1

with socket.socket() as handle:
    fcntl.ioctl(handle, SIOCSIFFLAGS, struct.pack("16sH22x", b"lo", IFF_UP))
