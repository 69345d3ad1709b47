# Reads the feed of the agent `author` with $token.

# feed QUERY [LAST_EVENT_ID]
feed() { http-request -f -H "Last-Event-ID: ${2:-}" "$(context api)/api/v1/agents/author/feed?access_token=$token&$1"; }
last_id() { sed -n 's/^id: //p' "$1" | tail -n 1; }
# The text of a saved feed, with its resets and its end in brackets.
text() {
    echo "[$(sed -n 's/^data: //p' "$1" | paste -sd ,)]" | field '"".join(
        event["text"] if "text" in event else event.get("stream") or ("" if event.get("state") else "[%s]" % event["reason"])
        for event in map(vars, it))'
}
