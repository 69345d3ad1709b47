# The only server's disk has less free space than Prism reserves for its own state.
mkdir s1; mount -t tmpfs -o size=256m none s1; mountpoint -q s1
start_server; add_repository; echo kept | prismctl secret set word
free=$(df -k --output=avail s1 | tail -n 1); fallocate -l $((free - 4096))K s1/filler
fails reserved prismctl job submit -- true

prismctl backup --repository main
[ ! -e s1/data/worker/cluster-backup/current ]
power_off s1; unset 'pid[s1]'; rm -rf s1/*

serve s1 --bootstrap --name=new --serf="$(address)"; healthy s1 new
prismctl restore --repository "$PWD/repository" --passphrase-file passphrase --drill
says word prismctl secret ls
