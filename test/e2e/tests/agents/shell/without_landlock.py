"""Runs a command as if the kernel lacked Landlock."""

import ctypes
import errno
import os
import struct
import sys

LOAD_NUMBER, JUMP_IF_EQUAL, RETURN = 0x20, 0x15, 0x06
FAIL, ALLOW = 0x00050000, 0x7FFF0000
LANDLOCK_CREATE_RULESET = 444
PR_SET_SECCOMP, MODE_FILTER = 22, 2
PR_SET_NO_NEW_PRIVS = 38

rules = [
    (LOAD_NUMBER, 0, 0, 0),
    (JUMP_IF_EQUAL, 0, 1, LANDLOCK_CREATE_RULESET),
    (RETURN, 0, 0, FAIL | errno.ENOSYS),
    (RETURN, 0, 0, ALLOW),
]
code = ctypes.create_string_buffer(b"".join(struct.pack("HBBI", *rule) for rule in rules))
program = struct.pack("HP", len(rules), ctypes.addressof(code))
prctl = ctypes.CDLL(None).prctl
if os.geteuid() != 0:
    # Without CAP_SYS_ADMIN, the kernel accepts a filter only from a process that cannot gain privileges.
    assert prctl(PR_SET_NO_NEW_PRIVS, *map(ctypes.c_ulong, (1, 0, 0, 0))) == 0
assert prctl(PR_SET_SECCOMP, ctypes.c_ulong(MODE_FILTER), program) == 0
os.execvp(sys.argv[1], sys.argv[1:])
