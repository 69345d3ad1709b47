//! Tests cross-origin requests in Chromium.

use prism_test_kit::needs;

use super::bash;

#[test]
#[needs(chromium, curl, jq)]
fn an_allowed_origin_can_submit_and_receives_each_event_once() {
    bash(
        r#"port=$(free_port); origin=http://127.0.0.1:$port
allowed() { ask jobs -D head -o /dev/null -H "origin: $1"; header access-control-allow-origin; }
same "$(allowed $origin)" ""; restart TERM --cors-origins $origin/; same "$(allowed http://localhost:$port)" ""
answers 403 "events?access_token=$token"
token=$(prismctl token create page --role submitter)
cat > index.html << PAGE
<script type=module>
const tell = what => fetch("told/" + what, {method: "POST"});
await fetch("$api/jobs", {method: "POST", headers: {authorization: "Bearer $token", "idempotency-key": "k"}, body: '{"job": "a", "command": "true"}'});
tell((await fetch("$api/jobs")).status);
const events = new EventSource("$api/events?since=0&kind=job.completed&access_token=$token");
events.onmessage = () => tell("message");
events.addEventListener("job.completed", () => tell("named"));
const results = new EventSource("$api/jobs/a/results?follow=true&access_token=$token");
results.onmessage = e => tell(JSON.parse(e.data).status);
results.onerror = () => results.readyState == EventSource.CLOSED && tell("closed");
</script>
PAGE
python3 -u -m http.server -b 127.0.0.1 $port 2> asked & soon curl -f $origin
TMPDIR=/tmp chromium --headless --no-sandbox --disable-gpu --disable-background-networking --disable-component-update --no-first-run --remote-debugging-port=0 \
    --host-resolver-rules='MAP * ~NOTFOUND, EXCLUDE 127.0.0.1' --user-data-dir=$HOME/browser $origin &> ~/browser.log & browser=$!
told() { same "$(grep -o 'told/[^ ]*' asked | cut -d/ -f2 | LC_ALL=C sort | xargs)" "$*"; }
soon grep told asked || soon grep told asked; soon told 401 COMPLETED closed message named
restart TERM --cors-origins $origin; job b true
soon told 401 COMPLETED closed message message named named
kill $browser; wait $browser || true"#,
    );
}
