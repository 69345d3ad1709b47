mkdir small large; mount -t tmpfs -o size=32m none small; mount -t tmpfs -o size=256m none large
start_server --storage-pool "fast=$PWD/small"
fails 'storage pool slow' tiny_vm 'pool: slow'
disk=64Mi tiny_vm 'pool: fast' --queue --detach; soon says 'free in the storage pool fast' prismctl explain web
workers=(w1); PRISM_STORAGE_POOL=fast=$PWD/large worker s1 w1
booted 1; has instances.0.node w1; says . find large -name disk; lacks . find small w1 -name disk
remove_vm
