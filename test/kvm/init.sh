# Process 1 of the VM that run.sh boots: prepares the system, runs the checks and powers off.
export PATH=/srv/bin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin HOME=/root
mount -t proc proc /proc
mount -t sysfs sys /sys
mount -t cgroup2 cgroup /sys/fs/cgroup
mount -t devtmpfs dev /dev
mkdir -p /dev/pts /dev/shm
mount -t devpts pts /dev/pts
for directory in /dev/shm /run /tmp; do mount -t tmpfs tmpfs "$directory"; done
ln -s /proc/self/fd /dev/fd
ip link set lo up
# The guest keeps its own copy of a library that it has.
cp -rn /srv/root/usr /
modprobe -a kvm_amd tun overlay veth

# The outbound checks reach this web server, which is in a network namespace of its own.
ip netns add outside
ip link add uplink type veth peer name eth0 netns outside
ip address add 192.168.77.1/24 dev uplink
ip link set uplink up
ip -n outside address add 192.168.77.2/24 dev eth0
ip -n outside link set eth0 up
mkdir /tmp/site
echo reached > /tmp/site/index.html
for port in 80 81; do ip netns exec outside busybox httpd -p "$port" -h /tmp/site; done

bash /srv/checks.sh < /dev/null && echo 'all checks ran'
busybox poweroff -nf
