# The standby of db1.
workload: db2
user: nobody    # PostgreSQL refuses root
files: [start.sh]
command: [sh, start.sh]
env:
  PRIMARY: db1
  PATH: /usr/lib/postgresql/15/bin:/usr/bin:/bin
  PGDATA: /data/pg
  PGHOST: localhost
  PGUSER: postgres
secrets: [pgpassword]
volumes: [{name: db2-data, at: /data}]
resources: {memory: 512Mi}
ports: [5432]
health: {command: pg_isready, start_period: 10m}
stop_signal: INT
