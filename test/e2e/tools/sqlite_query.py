#!/usr/bin/python3 -IS
"""Runs SQL on a SQLite database and prints the rows. Usage: sqlite-query DATABASE [SQL]

Without SQL, it runs each line of standard input as the line arrives, on one connection.
Every semicolon ends a statement, and every statement commits.
"""

import sqlite3
import sys

database = sqlite3.connect(sys.argv[1], isolation_level=None)
for line in sys.argv[2:] or sys.stdin:
    for statement in line.split(";"):
        for row in database.execute(statement).fetchall():
            print(*row, sep="|", flush=True)
database.close()
