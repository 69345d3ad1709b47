# The cluster backup predates the workload, and nothing schedules another.
start_server; add_repository; prismctl backup --repository main
start_web s1; in_web 'echo kept > /data/note'; volume backup data
power_off s1; unset 'pid[s1]'; rm -rf s1

serve s1 --bootstrap --name=new --serf="$(address)"; healthy s1 new
prismctl restore --repository "$PWD/repository" --passphrase-file passphrase --drill
runs_on new; same "$(in_web 'cat /data/note')" kept
