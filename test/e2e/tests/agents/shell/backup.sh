. ./ledger.sh
start_server
launch ledger
held_at second; prismctl backup cluster.prism
power_off s1; release second

serve new --bootstrap --name=new; use new; healthy new new
prismctl restore cluster.prism
settles ledger PARKED; has ledger reason restored; agent release --all
check_ledger
