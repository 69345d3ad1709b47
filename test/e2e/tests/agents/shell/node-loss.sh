# The lost node is also the leader, so the directory must come from another server.
. ./ledger.sh
start_server; servers s1 s2 s3
for node in s2 s3; do healthy s1 $node; prismctl node cordon $node; done
launch ledger; held_at second; has ledger node_name s1
worker s1 w1
power_off s1; use s2; release second
check_ledger; has ledger node_name w1
