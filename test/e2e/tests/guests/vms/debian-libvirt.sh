start_server; boot_debian; has instances.0.guest.monitor libvirt; check_guest
address=$(get instances.0.guest.addresses.0)
says " $address/24 " virsh net-dhcp-leases default; has instances.0.guest.ssh "$address:22"
survives_daemon_crash; check_console

domain=$(virsh list --name); heals_after virsh destroy "$domain"
$PRISM_TEST_LIBVIRTD stop; $PRISM_TEST_LIBVIRTD start
stops_gracefully; remove_vm
lacks . virsh list --all --name; lacks vnet ip link
lacks . find /etc/libvirt /var/{lib,log}/libvirt -name "*$domain*"
