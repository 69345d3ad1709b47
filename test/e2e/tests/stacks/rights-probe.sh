# Runs as root in the service `app`, which has 64 MiB of memory. Prints what the engine allows.
probe() { if sh -c "$2" >&2; then echo "$1: yes"; else echo "$1: no"; fi; }
retry='retry() { for _ in $(seq 100); do "$@" && return; sleep 0.1; done; false; }; retry'

probe capabilities 'grep "CapEff:.*a80425fb" /proc/self/status'
probe chroot 'chroot / /bin/true'
probe setuid 'su app -c "/opt/id -u" | grep -x 0'
probe file-capabilities 'su app -c "/opt/cat /proc/self/status" | grep "CapEff:.*00000400"'
probe ping 'ping -c 1 127.0.0.1'
probe syslog "syslogd -O /tmp/syslog; $retry test -S /dev/log && logger logged && retry grep logged /tmp/syslog && killall syslogd"
probe main-output 'echo from-the-probe > /proc/1/fd/1'
probe memory-limit 'cd /sys/fs/cgroup && cat memory.max memory/memory.limit_in_bytes | grep -x 67108864'
probe resolver 'timeout 20 nslookup -type=a app 127.0.0.11'
# httpd accepts only a numeric address.
address=$(ping -c 1 -W 1 app | sed -n '1s/.*(\(.*\)).*/\1/p')
probe own-name "echo page > /tmp/index.html; httpd -p $address:81 -h /tmp && timeout 20 wget -O- http://app:81/"
probe out-of-memory 'dd if=/dev/zero of=/dev/null bs=512M count=1; test $? = 137 && sleep 2'

# Neither engine allows these.
probe mount 'mount -t tmpfs tmpfs /tmp'
probe configure-network 'ip address add 127.0.0.9/32 dev lo'
probe create-cgroup 'cd /sys/fs/cgroup/memory || cd /sys/fs/cgroup; mkdir probe'

# Only Docker allows these. docs/reference/container-rights.md gives the reasons.
probe device-node 'mknod /tmp/null c 1 3'
probe write-proc 'echo 1000 > /proc/self/oom_score_adj'
