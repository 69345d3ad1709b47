. ./ledger.sh
start_server; launch ledger; held_at second
kill_program; release second
check_ledger
