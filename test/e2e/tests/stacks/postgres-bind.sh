# Runs PostgreSQL on $engine with its data in ./pgdata. Needs a copy of examples/stack in ./stack.
stack/build-images.sh
if [ "$engine" = docker ]; then docker load -i images/postgres.tar; else prismctl image load images/postgres.tar --timeout 2m; fi
mkdir shop clone
tee shop/compose.yaml > clone/compose.yaml << END
name: shop
x-prism: {engine: $engine}
services:
  db:
    image: guestbook-postgres
    command: [sh, -ec, "test -f /data/PG_VERSION || initdb -U postgres /data; exec postgres -D /data -k ''"]
    stop_signal: SIGINT
    volumes: ["./pgdata:/data"]
    healthcheck: {test: pg_isready -h 127.0.0.1, interval: 1s, start_period: 2m}
END
stack() { (cd "$1" && prismctl stack "${@:2}" 2>&1); }
sql() { wl exec shop-db -- psql -h 127.0.0.1 -U postgres -Atc "$1"; }
has_row() { same "$(sql 'SELECT * FROM kept')" 7; }

stack shop up; sql 'CREATE TABLE kept AS SELECT 7'
says unchanged stack shop up; says unchanged stack clone up; has_row
stack shop down --volumes; stack shop up; has_row; stack shop down --volumes

# Only root can read the database's files to copy them.
if [ "$(id -u)" = 0 ]; then
    stack shop up --binds copy; has_row
    rm -r shop/pgdata/*; says 'not applied' stack shop up; has_row
    stack shop down --volumes
else
    fails pgdata stack shop up --binds copy
fi
