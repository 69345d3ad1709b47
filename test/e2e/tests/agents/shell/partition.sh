program() {
    while :; do echo "$PRISM_FENCE" >> /outside/heartbeats; sleep 0.1; done &
    once before
    if begin write "$retry"; then echo "$PRISM_FENCE" >> /agent/writers; hold write; finish write "$PRISM_FENCE"; fi
    hold end; once after
}
mount -t tmpfs none /run; ip netns add w1
ip link add to-w1 up type veth peer name out netns w1; ip addr add 10.81.0.1/24 dev to-w1
ip -n w1 addr add 10.81.0.2/24 dev out; ip -n w1 link set out up; ip -n w1 link set lo up
serve s1 --bootstrap --name=s1 --serf=10.81.0.1:7946; use s1; healthy s1 s1
limited='nsenter --net=/run/netns/w1' worker s1 w1
prismctl node cordon s1; launch writer; held_at write; prismctl node uncordon s1

# The first process sends its result into the partition.
ip link set to-w1 down; release write; held_at end
ip link set to-w1 up; healthy s1 w1; release end

completes writer; has writer node_name s1; fence=$(get writer fence)
same "$(uniq outside/heartbeats | xargs)" "1 $fence"
step_has writer write result "$fence"; same "$(agent state writer writers)" "$fence"
same "$(effects)" 'before after'; soon no_process
