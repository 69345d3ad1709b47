short_timeouts; start_server; start_worker; add_repository node://s1
start_web w1 "echo started >> /data/starts; exec $nap"; fill_volume; describe "$(directory w1)" > expected
volume backup data; in_web 'echo stale > /data/tree/note'
fails online prismctl node recover w1

crash w1; prismd end --data-dir=w1/data; offline s1 w1
prismctl node recover w1 2>&1 | tee recovered; says '[0-9][a-z]+ (old|ago)' cat recovered
runs_on s1; is_intact "$(directory s1)"

# The returning node keeps its copy, but starts nothing on it.
start w1 --role=worker; healthy s1 w1; soon says REPLACED volume ls
wl restart web; runs_on s1; same "$(in_web 'cat /data/tree/note')" first
same "$(cat "$(directory w1)"/{starts,tree/note} | xargs)" 'started stale'

# Removing a node that holds backups needs consent.
prismctl repository add second node://w1 --passphrase-file passphrase; volume backup data --repository second
fails accept-data-loss prismctl node rm w1
prismctl node rm w1 --accept-data-loss; says 'repository lost' volume backups data
