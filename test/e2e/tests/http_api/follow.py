"""Follows server-sent events through breaks, as the guide says to, and prints `NAME DATA` of each up to one of a name.

follow.py PATH LAST_NAME [EVENTS_PER_CONNECTION]
"""

import os
import sys
import time

import requests

path, last, *most = sys.argv[1:]
headers = {"authorization": "Bearer " + os.environ["token"], "accept": "text/event-stream"}
for _ in range(2000):
    try:
        with requests.get(f"{os.environ['api']}/{path}", headers=headers, stream=True) as answer:
            assert answer.status_code == 200 or answer.status_code > 500, answer.text
            answer.raise_for_status()
            rest, count = b"", 0
            for piece in answer.iter_content(None):
                *blocks, rest = (rest + piece).split(b"\n\n")
                for block in blocks:
                    event = dict(line.split(": ", 1) for line in block.decode().split("\n"))
                    if "id" in event:
                        headers["last-event-id"] = event["id"]
                    if "data" in event and event.get("event") != "position":
                        print(event.get("event", "message"), event["data"], flush=True)
                        count += 1
                    if event.get("event") == last:
                        sys.exit()
                    if most == [str(count)]:
                        raise requests.ConnectionError
    except requests.RequestException:
        print("break", flush=True)
        time.sleep(0.05 if most else 0.3)
sys.exit("no end came")
