start_server; start_worker; add_repository
start_web w1 "echo started >> /data/starts; exec $nap"; volume backup data
starts() { same "$(wc -l < "$(directory w1)/starts")" "$1"; }
force() { prismd force-start --data-dir=w1/data "$@"; }
reboot_worker() { crash w1; prismd end --data-dir=w1/data; start w1 --role=worker; }
says 'no work waits' force

crash s1; reboot_worker
soon says 'default/web .* waits for a leader' force
says 'not starting default/web .* has backups .* force-start' cat w1.log
fails 'other is not waiting' force other --yes; starts 1
force web --yes; soon starts 2

# The consent ends with the daemon, and a leader ends the wait.
reboot_worker; soon says 'waits for a leader' force; starts 2
serve s1 --bootstrap; soon starts 3; says 'no work waits' force
