# The only server returns from an old disk snapshot while its repository is not mounted.
start_server; add_repository
start_web s1 "echo start >> /data/starts; exec $nap"; runs_on s1; volume backup data
power_off s1; cp -a s1/data s1.snapshot; start_server
volume backup data
power_off s1; rm -rf s1/data; mv s1.snapshot s1/data
stamp=s1/data/worker/data-confirmed; [ -e $stamp ]; touch -d '1 day ago' $stamp
mv repository unmounted; start_server

soon says 'default/web .* waits for its backup repository' prismd force-start --data-dir=s1/data
sleep 25; soon says 'main/listing' prismctl info
[ ! -e repository ]; mv unmounted repository
for _ in $(seq 90); do volume ls > volumes; grep -q ROLLED_BACK volumes && break; sleep 1; done
says ROLLED_BACK volume ls
[ "$(cat "$(directory s1)/starts")" = start ]
