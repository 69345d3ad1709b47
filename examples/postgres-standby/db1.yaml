# The first primary.
workload: db1
user: nobody    # PostgreSQL refuses root
files: [start.sh]
command: [sh, start.sh]
env:
  PATH: /usr/lib/postgresql/15/bin:/usr/bin:/bin
  PGDATA: /data/pg
  PGHOST: localhost
  PGUSER: postgres
secrets: [pgpassword]
volumes: [{name: db1-data, at: /data}]
resources: {memory: 512Mi}
ports: [5432]
health: {command: pg_isready, start_period: 10m}
stop_signal: INT
