start_server; start_worker
# The service prints each ID after storing it, so its log lists the acknowledged writes.
start_web s1 'while id=$(date +%s%N); do echo $id >> /data/ledger; echo stored $id; sleep 0.02; done'
fill_volume; describe "$(directory s1)" > expected
last_id() { in_web 'tail -n 1 /data/ledger'; }
# has_moved FROM TO
has_moved() {
    runs_on "$2"; is_intact "$(directory "$2")"
    soon says "stored $before" logs
    logs | sed -n 's/.*stored //p' | sort > acknowledged
    same "$(in_web 'sort /data/ledger' | comm -23 acknowledged -)" ''
    soon test ! -e "$(directory "$1")"
}

before=$(last_id); volume move data --to w1; has_moved s1 w1
before=$(last_id); prismctl node drain w1 --move-volumes; has_moved w1 s1
