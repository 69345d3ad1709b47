mkdir site; echo v1 > site/index.html
printf '%s\n' 'volumes: ["site:/site"]' 'publish: ["8080:8000"]' >> web.yaml

start_server; boot_debian; has instances.0.guest.monitor libvirt; check_guest
address=$(get instances.0.guest.addresses.0)
says " $address/24 " virsh net-dhcp-leases default; has instances.0.guest.ssh "$address:22"
start_httpd; soon serves; survives_daemon_crash serves; check_console

domain=$(virsh list --name); heals_after virsh destroy "$domain"; start_httpd; soon serves
$PRISM_TEST_LIBVIRTD stop; $PRISM_TEST_LIBVIRTD start
stops_gracefully; remove_vm; same "$(xargs < site/starts)" 'started started'
lacks . virsh list --all --name; lacks vnet ip link
lacks . find /etc/libvirt /var/lib/libvirt -name "*$domain*"
