start_server --docker-host="$DOCKER_HOST"; add_repository; volume create data --size 256Mi --node s1
kind=docker apply "image: '$busybox', command: [sleep, '600'], volumes: [{name: data, at: /data}]"
state() { docker inspect -f '{{.State.Status}} {{.State.Pid}}' "$(containers)"; }
before=$(state); service=${before#* }
# Listing these files makes the freeze long enough to catch.
in_web 'cd /data; seq 3000 | xargs touch'

task=$(python3 freeze.py catch "$service" "${pid[s1]}"); soon says paused state
crash s1; kill -9 "$task" || true
python3 freeze.py wait-for-thaw "$service"; soon says "^$before$" state

# The watchdog repeats its request for a few seconds, which would end a new freeze.
soon ends 1 pgrep -f "resume-container $DOCKER_HOST"
serve s1 --docker-host="$DOCKER_HOST"; healthy s1 s1; soon in_web true
volume backup data; same "$(state)" "$before"; wl rm web
