"""Sends chat requests in parallel, and prints their statuses. Usage: ask.py [COUNT [PROMPT [MODEL]]]"""

import json
import os
import sys
import urllib.error
import urllib.request
from concurrent.futures import ThreadPoolExecutor


def ask(prompt="hi", model="gpt-4o"):
    body = {"model": model, "max_tokens": 20, "messages": [{"role": "user", "content": prompt}]}
    headers = {"Authorization": f"Bearer {os.environ['OPENAI_API_KEY']}", "Content-Type": "application/json"}
    request = urllib.request.Request(os.environ["OPENAI_BASE_URL"] + "/chat/completions", json.dumps(body).encode(), headers)
    try:
        with urllib.request.urlopen(request) as response:
            response.read()
            return response.status
    except urllib.error.HTTPError as error:
        print(json.load(error)["error"]["message"], file=sys.stderr)
        return error.code


if __name__ == "__main__":
    count = int(sys.argv[1]) if sys.argv[1:] else 1
    with ThreadPoolExecutor(count) as pool:
        print(*pool.map(lambda _: ask(*sys.argv[2:]), range(count)), sep="\n")
