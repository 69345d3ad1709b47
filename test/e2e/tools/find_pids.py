#!/usr/bin/python3 -IS
"""Prints the IDs of the processes whose command line matches. Usage: find-pids [-x] REGEX

The command line is the arguments joined by spaces. With -x, all of it must match.
The exit status is 1 if no process matches, and 2 for wrong arguments.
"""

import os
import re
import sys


def command_line(pid: int) -> str:
    """Returns an empty string for a kernel thread or a process that has exited."""
    try:
        with open(f"/proc/{pid}/cmdline", "rb") as file:
            return os.fsdecode(file.read()).rstrip("\0").replace("\0", " ")
    except OSError:
        return ""


def main() -> int:
    try:
        whole = sys.argv[1:2] == ["-x"]
        [pattern] = map(re.compile, sys.argv[2 if whole else 1 :])
    except (ValueError, re.error) as error:
        print(f"find-pids: {error}\n{__doc__}", file=sys.stderr)
        return 2
    matches = pattern.fullmatch if whole else pattern.search
    others = sorted({int(name) for name in os.listdir("/proc") if name.isdigit()} - {os.getpid()})
    found = [pid for pid in others if (line := command_line(pid)) and matches(line)]
    for pid in found:
        print(pid)
    return 0 if found else 1


sys.exit(main())
