# Starts PostgreSQL on the volume. Like the official image, it initialises a volume that has no database.
set -eu
# The harness keeps standard output when a run fails.
exec 2>&1
volume=$1

# An event is an empty file, which a full tmpfs still accepts.
record() {
    mkdir -p "$volume/chaos-events"
    : >"$volume/chaos-events/$1.$(cat /proc/sys/kernel/random/uuid)"
}

# Every PostgreSQL process inherits this lock, so the kernel releases it only when the last one exits.
exec 9>>"$volume/writer.lock"
if ! flock --nonblock 9; then
    record overlap
    exit 1
fi
record start

export PGDATA=$volume/postgres
if [ ! -e "$PGDATA/PG_VERSION" ]; then
    record init
    initdb --username=chaos --auth=trust --no-locale --wal-segsize=1
    echo 'host all all all trust' >>"$PGDATA/pg_hba.conf"
fi
# The process ID in this file belongs to another PID namespace.
rm -f "$PGDATA/postmaster.pid"

postgres -h '*' -k '' -c shared_buffers=8MB -c max_wal_size=8MB -c min_wal_size=2MB -c dynamic_shared_memory_type=mmap &
server=$!
# A slow exit exposes a replacement that starts before this instance has stopped.
trap 'kill -INT $server; wait $server; sleep 1; exit' TERM
wait $server
