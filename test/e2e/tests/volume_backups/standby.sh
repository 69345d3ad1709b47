# Runs the commands under one heading of the database guide.
guide() {
    local commands; commands=$(sed -n "/^### $1\$/,/^##/s/^[$] //p" database.md)
    [ -n "$commands" ]; (cd postgres-standby; eval "$commands")
}
sql() { wl exec "$1" -- psql -qAt "${@:3}" -c "$2"; }
is_synchronous() { soon says '^sync$' sql "$1" 'SELECT sync_state FROM pg_stat_replication'; }
short_timeouts; start_server; worker s1 w1; worker s1 w2; workers=(w2)
echo 'a password' | prismctl secret set pgpassword
guide 'Start a primary and a standby'; is_synchronous db1
sql db1 'CREATE TABLE orders (id int)'

# Without the standby, nothing is confirmed.
wl stop db2
wl exec db1 -- psql -qc 'INSERT INTO orders VALUES (0)' & waiting=$!
soon says SyncRep sql db1 'SELECT wait_event FROM pg_stat_activity'
wl start db2; wait $waiting; is_synchronous db1

# The client prints each row after its commit, and is still writing when the primary dies.
wl exec db2 -- sh -c 'seq 1000000 | sed "s/.*/INSERT INTO orders VALUES (&); SELECT &;/; s/; /;\n/" |
    psql -qAt -h db1 -v ON_ERROR_STOP=1' > confirmed & client=$!
soon grep -x 500 confirmed
crash w1; pgdata=$(directory w1 db1-data)/pg; primary=()
for process in /proc/[0-9]*; do [ ! "$process/cwd" -ef "$pgdata" ] || primary+=("${process#/proc/}"); done
# This fails unless it kills at least one process.
kill -9 "${primary[@]}"
prismd end --data-dir=w1/data; rm -rf w1
wait $client && exit 1; last=$(tail -n 1 confirmed)

guide 'Promote the standby'
same "$(sql db2 "SELECT count(*) FROM orders WHERE id <= $last")" $((last + 1))
guide 'Accept writes without a standby'
sql db2 'INSERT INTO orders VALUES (-1)' -d 'host=db1,db2,db3 target_session_attrs=read-write connect_timeout=3'

worker s1 w3; workers+=(w3); guide 'Add a new standby'; is_synchronous db2
wl restart db2; is_synchronous db2
sql db2 'INSERT INTO orders VALUES (-2)'
soon says '^2$' sql db3 'SELECT count(*) FROM orders WHERE id < 0'
says '^standby$' sql db3 'SHOW synchronous_standby_names'
