# Other tests may fill the host's memory, which would make the node hold back work and warn.
prismd dev --api 127.0.0.1:0 --pressure-threshold 1 >prismd.log 2>&1 &
for _ in $(seq 600); do prismctl info >/dev/null 2>&1 && break; sleep 0.1; done
prismctl info >/dev/null || { cat prismd.log; exit 1; }
