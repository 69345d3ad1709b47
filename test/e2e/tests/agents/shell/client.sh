# The program API for a POSIX shell. Every test program starts with this file.
set -eu
# A program without /outside or Python sets another client.
http=/outside/http-request

# call NAME BODY sets $reply. It resends while the daemon is away.
call() {
    for _ in $(seq 600); do
        if reply=$($http -m 0 --unix-socket "$PRISM_AGENT_SOCKET" -d "$2" "http://agent/v1/$1" 2> /dev/null); then
            case $reply in
                *'"retryable":true'*) ;;
                *'"retryable":false'*) echo "$1: $reply" >&2; return 1 ;;
                *) return 0 ;;
            esac
        fi
        sleep 0.2
    done
    return 1
}
reply_has() { case $reply in *"$1"*) ;; *) return 1 ;; esac; }
# shellcheck disable=SC2001 # Needs a capture group.
effect_key() { echo "$reply" | sed 's/.*"effect_key":"\([^"]*\)".*/\1/'; }

# step NAME [FIELDS]
step() { call step "{\"name\": \"$1\", \"token\": \"only\"${2:+, $2}}"; }
# begin NAME [FIELDS] succeeds if the step must run now.
begin() { step "$@" || exit; reply_has '"state":"RUNNING"'; }
# finish NAME [RESULT [FIELDS]]
finish() { call finish "{\"name\": \"$1\", \"result\": ${2:-null}${3:+, $3}}"; }
retry='"on_crash": "retry"'

effect() { echo "$1" >> /outside/effects; }
# A step whose name appears in the effects each time that it runs, and in the directory.
once() { if begin "$@"; then effect "$1"; echo "$1" >> /agent/steps; finish "$1"; fi; }
# Makes the agent too large to cool, so that its journal is archived. The unread mail has the subject `padding`.
outgrow() {
    mail="{\"to\": \"$PRISM_AGENT\", \"subject\": \"padding\", \"body\": [$(seq -s , 270)]}"
    mail=$(for _ in $(seq 32); do echo "$mail"; done | paste -sd ,)
    for name in pad-1 pad-2; do if begin $name; then finish $name null "\"send\": [$mail]"; fi; done
}
# Waits until the test releases this point.
hold() {
    touch "/outside/$1.held"
    for _ in $(seq 1500); do [ -e "/outside/$1.released" ] && return; sleep 0.2; done
    return 1
}
