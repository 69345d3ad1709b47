. ./ledger.sh
start_server
# A backup excludes uploaded files, so this program is on the volume.
write_spec ledger; mv program.sh outside
agent run ledger --detach --python none --volume outside:/outside -- sh /outside/program.sh
held_at second; prismctl backup cluster.prism
power_off s1; release second

serve new --bootstrap --name=new; use new; healthy new new
prismctl restore cluster.prism
check_ledger
