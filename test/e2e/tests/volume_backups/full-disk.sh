start_server; start_worker; add_repository; start_web s1
small=w1/data/worker/volumes; mkdir -p $small; mount -t tmpfs -o size=16m none $small
in_web 'head -c 20M /dev/urandom > /data/large'
volume backup data; volume export data large.tar
is_refused() { fails 'enough free space' volume "$@"; soon lacks . find $small -name large; }

is_refused import imported large.tar --size 256Mi --node w1
is_refused restore data --as restored --node w1
is_refused move data --to w1
runs_on s1; in_web 'test -s /data/large'
