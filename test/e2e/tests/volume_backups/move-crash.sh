start_server; start_worker
start_web s1 "if test -e /data/crash; then sleep 0.3; exit 1; fi; exec $nap"
in_web 'touch /data/crash; echo kept > /data/note'
fails 'the data is now on node w1' volume move data --to w1
test -e "$(directory s1)/note"

rm "$(directory w1)/crash"
volume rm data --node s1; soon volume move data --to s1
runs_on s1; soon says kept in_web 'cat /data/note'
