#!/bin/bash
# Usage: with-libvirt.sh COMMAND...
#
# Runs COMMAND as root beside a private libvirtd, in new mount, network and PID namespaces. Every
# process in them is killed when COMMAND exits or this script or its parent is killed.
#
# qemu:///system has the network `default`: 192.168.122.0/24 with DHCP and no route out.
# COMMAND can run `$PRISM_TEST_LIBVIRTD stop` (SIGKILL) and `$PRISM_TEST_LIBVIRTD start`.
# The daemon's log is /var/log/libvirt/libvirtd.log. PRISM_TEST_LOG_BYTES sets the size at which
# console logs rotate.
set -euo pipefail
export PATH="$PATH:/usr/sbin:/sbin" LIBVIRT_DEFAULT_URI=qemu:///system

if [ $# -eq 0 ]; then
    echo "usage: $0 COMMAND..." >&2
    exit 2
fi
if [ $$ -ne 1 ] || [ "$1" != --inside ]; then
    exec setpriv --pdeathsig KILL \
        unshare --mount --net --pid --mount-proc --kill-child bash "$0" --inside "$@"
fi
shift

# A new sysfs lists this namespace's interfaces. Control groups would outlive the namespaces.
if mountpoint -q /sys/fs/cgroup; then umount --recursive --lazy /sys/fs/cgroup; fi
mount -t sysfs sysfs /sys
for dir in /run /etc/libvirt /var/{lib,log,cache}/libvirt; do
    mount -t tmpfs -o mode=755 tmpfs "$dir"
done
# libvirt probes KVM with root's rights, so it would choose a /dev/kvm that QEMU's account cannot open.
if [ -c /dev/kvm ] && ! setpriv --reuid libvirt-qemu --regid libvirt-qemu --init-groups test -w /dev/kvm; then
    mkdir /run/dev
    mount -t tmpfs -o mode=755 tmpfs /run/dev
    cp -a --one-file-system /dev/. /run/dev
    rm /run/dev/kvm
    mount --bind /dev/pts /run/dev/pts
    umount --recursive --lazy /dev
    mount --move /run/dev /dev
fi
mount -t tmpfs tmpfs /dev/shm
ip link set lo up

mkdir -p /etc/libvirt/qemu/networks/autostart /run/{libvirt,lock}
cat >/etc/libvirt/libvirtd.conf <<'END'
auth_unix_ro = "none"
auth_unix_rw = "none"
unix_sock_rw_perms = "0700"
log_outputs = "3:file:/var/log/libvirt/libvirtd.log"
END
cat >/etc/libvirt/qemu.conf <<'END'
security_driver = "none"
cgroup_controllers = []
END
cat >/etc/libvirt/qemu/networks/default.xml <<'END'
<network xmlns:dnsmasq="http://libvirt.org/schemas/network/dnsmasq/1.0">
  <name>default</name>
  <uuid>7b0f5c52-6d0e-4c55-9a53-1f1f3c1d0a01</uuid>
  <forward mode="open"/>
  <bridge name="virbr0" stp="off"/>
  <ip address="192.168.122.1" netmask="255.255.255.0">
    <dhcp><range start="192.168.122.2" end="192.168.122.254"/></dhcp>
  </ip>
  <dnsmasq:options><dnsmasq:option value="no-resolv"/></dnsmasq:options>
</network>
END
ln -s ../default.xml /etc/libvirt/qemu/networks/autostart/

export PRISM_TEST_LIBVIRTD=/run/libvirt/control
cat >"$PRISM_TEST_LIBVIRTD" <<'END'
#!/bin/bash
set -eu
case $1 in
start)
    libvirtd --daemon --pid-file /run/libvirtd.pid
    timeout 120 virsh net-list --name | grep -qx default || {
        cat /var/log/libvirt/libvirtd.log >&2
        exit 1
    }
    ;;
stop)
    pid=$(cat /run/libvirtd.pid)
    kill -KILL "$pid"
    timeout 30 tail --pid "$pid" --sleep-interval 0.05 -f /dev/null
    ;;
*) exit 2 ;;
esac
END
chmod +x "$PRISM_TEST_LIBVIRTD"
echo "max_size = ${PRISM_TEST_LOG_BYTES:-2097152}" >/etc/libvirt/virtlogd.conf
virtlogd --daemon
"$PRISM_TEST_LIBVIRTD" start

# This shell stays as PID 1 to reap the daemons' orphans.
"$@" || exit
