#!/bin/sh
# Starts PostgreSQL. On an empty volume, it creates a primary, or a standby of $PRIMARY if that is set.
set -eu

create_primary() {
    printenv PGPASSWORD | initdb -D "$1" -U "$PGUSER" -A scram-sha-256 --pwfile /dev/stdin
    printf 'host %s all all scram-sha-256\n' all replication >> "$1/pg_hba.conf"
    # A commit returns only after a standby has the change on its disk.
    echo "synchronous_standby_names = 'standby'" >> "$1/postgresql.conf"
    echo "wal_keep_size = 256MB" >> "$1/postgresql.conf"
}

create_standby() {
    until pg_isready -h "$PRIMARY"; do sleep 1; done
    pg_basebackup -h "$PRIMARY" -D "$1" --checkpoint fast
    # The primary may be running without a standby. This copy must not inherit that exception.
    sed -i /^synchronous_standby_names/d "$1/postgresql.auto.conf"
    # A promotion removes this file, so the server then restarts as a primary.
    touch "$1/standby.signal"
}

if [ ! -d "$PGDATA" ]; then
    # An interrupted attempt never becomes the data directory.
    rm -rf "$PGDATA.new"
    if [ -n "${PRIMARY:-}" ]; then create_standby "$PGDATA.new"; else create_primary "$PGDATA.new"; fi
    sync -f "$PGDATA.new"
    mv "$PGDATA.new" "$PGDATA"
fi
exec postgres -h 0.0.0.0 -k '' -c "primary_conninfo=${PRIMARY:+host=$PRIMARY application_name=standby}"
