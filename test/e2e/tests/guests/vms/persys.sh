start_server --grpc 127.0.0.1:50051; prismctl ca issue agent --allow-plain
call() {
    /opt/prism-test/tools/bin/grpcurl -max-time 120 -cacert agent-ca.pem -cert agent.pem -key agent.key -d "$2" \
        127.0.0.1:50051 "prism.node.v1.NodeService/$1"
}
file=/var/lib/libvirt/images/web-vm.qcow2
mkdir -p "${file%/*}"; qemu-img convert -O qcow2 images/count $file
# request VCPUS MEMORY_MB
request() {
    cat << END
{"id": "web", "type": "vm", "revision_id": "r1", "desired_state": "Running", "spec": {"vm": {
  "name": "web-vm",
  "vcpus": $1,
  "memory_mb": $2,
  "disks": [{"path": "$file", "device": "vda", "format": "qcow2", "size_gb": 50}],
  "networks": [{"network": "default", "mac_address": "52:54:00:12:34:56", "ip_address": "192.168.122.100"}],
  "cloud_init": "$(printf '#cloud-config\nruncmd: [date]\n' | base64)"
}}}
END
}
soon says libvirt prismctl node get s1
vcpus=4 memory=8192
# A small test host can only refuse the original size.
if ! call ApplyWorkload "$(request $vcpus $memory)" 2> error; then
    says ResourceExhausted cat error; vcpus=1 memory=128
    call ApplyWorkload "$(request $vcpus $memory)"
fi
# This guest never asks for its reserved address.
booted 1; soon says 'no DHCP lease' call GetWorkloadStatus '{"id": "web"}'
domain=$(virsh list --name)
for expected in ">$vcpus</vcpu>" ">$((memory << 10))</memory>" 52:54:00:12:34:56 $file; do says "$expected" virsh dumpxml "$domain"; done
says "Capacity: +$((50 << 30))" virsh domblkinfo "$domain" vda
says '52:54:00:12:34:56.*192.168.122.100' virsh net-dumpxml default

# This guest ignores the power button, and the spec cannot shorten the grace period.
call DeleteWorkload '{"id": "web"}' & deleting=$!
soon says DELETING call GetWorkloadStatus '{"id": "web"}'; virsh destroy "$domain"; wait $deleting
soon fails NotFound call GetWorkloadStatus '{"id": "web"}'
soon lacks . virsh list --all --name; soon lacks 192.168.122.100 virsh net-dumpxml default; qemu-img check $file
