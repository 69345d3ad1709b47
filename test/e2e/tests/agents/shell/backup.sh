. ./ledger.sh
start_server
launch ledger
held_at second; prismctl backup cluster.prism
power_off s1; release second

serve new --bootstrap --name=new; use new; healthy new new
prismctl restore cluster.prism
# A backup excludes the program's files.
settles ledger PARKED; says upgrade get ledger .message; agent upgrade ledger.yaml; agent resume ledger
check_ledger
