"""Overwrites 100 pages per second in a 16 MiB file, and measures its own downtime."""

import os
import signal
import time

started = time.time_ns()
PAGE, PAGES = 4096, 4096


def stop(*_):
    now = time.time_ns()
    with open("/data/stopped", "w") as file:
        print(now, file=file)
    os._exit(0)


signal.signal(signal.SIGTERM, stop)
table = os.open("/data/table", os.O_RDWR | os.O_CREAT, 0o644)
if os.path.exists("/data/stopped"):
    with open("/data/stopped") as stopped, open("/tmp/downtime", "w") as downtime:
        print(started - int(stopped.read()), file=downtime)
    os.remove("/data/stopped")
else:
    os.write(table, os.urandom(PAGE * PAGES))
open("/tmp/ready", "w").close()

while True:
    page = os.urandom(PAGE)
    os.pwrite(table, page, int.from_bytes(page[:4], "big") % PAGES * PAGE)
    time.sleep(0.01)
