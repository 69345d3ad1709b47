"""A step that calls the chat-completions endpoint at MODEL_URL."""

import json
import os
import urllib.request

import prism


# Ten attempts outlast a provider outage of two minutes.
@prism.step(on_crash="retry", max_attempts=10)
def ask(prompt: str) -> str:
    body = {"model": os.environ["MODEL"], "messages": [{"role": "user", "content": prompt}]}
    headers = {"Content-Type": "application/json", "Idempotency-Key": prism.current_step().effect_key}
    if key := os.environ.get("MODEL_KEY"):
        headers["Authorization"] = f"Bearer {key}"
    url = os.environ["MODEL_URL"].rstrip("/") + "/chat/completions"
    request = urllib.request.Request(url, json.dumps(body).encode(), headers)
    with urllib.request.urlopen(request, timeout=300) as response:
        reply = json.load(response)
    prism.report_usage(tokens=reply["usage"]["total_tokens"])
    return str(reply["choices"][0]["message"]["content"])
