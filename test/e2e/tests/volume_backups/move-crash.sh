start_server; start_worker
volume create data --size 256Mi --node s1
# Once /data/crash exists, a new replica exits without ever becoming ready.
apply "command: 'test ! -e /data/crash && touch /tmp/up && exec $nap', volumes: [{name: data, at: /data}],
    update: {min_healthy: 100ms}, health: {command: 'test -e /tmp/up', start_interval: 50ms, start_period: 1m}"
in_web 'touch /data/crash; echo kept > /data/note'
fails 'the data is now on node w1' volume move data --to w1
test -e "$(directory s1)/note"

rm "$(directory w1)/crash"
volume rm data --node s1; soon volume move data --to s1
runs_on s1; soon says kept in_web 'cat /data/note'
