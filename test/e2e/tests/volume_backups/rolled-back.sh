# A worker returns from a disk snapshot twice, and then the only server does.
start_server; start_worker; add_repository
start_web w1 'echo start >> /data/starts; exec '"$nap"
runs_on w1
write() { in_web "echo $1 >> /data/rows"; volume backup data; }
revert() { power_off "$1"; rm -rf "$1/data"; cp -a "$1.snapshot" "$1/data"; }
write monday
power_off w1; cp -a w1/data w1.snapshot; start_worker; runs_on w1
write tuesday

revert w1; start_worker
soon says ROLLED_BACK volume ls
soon says volume_rolled_back prismctl info
fails 'went back in time' volume backup data
[ "$(wc -l < "$(directory w1)/starts")" = 1 ]
prismctl node recover w1
runs_on w1; says tuesday in_web 'cat /data/rows'

revert w1; start_worker
soon says ROLLED_BACK volume ls
volume accept data
runs_on w1; [ "$(in_web 'cat /data/rows')" = monday ]
volume backup data

echo first > note; tar -cf note.tar note
volume import local note.tar --node s1; volume backup local
prismctl workload apply - << END
workload: counter
command: [sh, -c, 'echo start >> /data/starts; exec sleep 1000']
volumes: [{name: local, at: /data}]
END
power_off s1; cp -a s1/data s1.snapshot; start_server
volume backup local
revert s1; start_server
soon says '^local .*ROLLED_BACK' volume ls
says '^data .*AVAILABLE' volume ls
[ "$(cat s1/data/worker/volumes/default.local*/data/starts)" = start ]
