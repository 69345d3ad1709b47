# The standby of db2, after db2 was promoted.
workload: db3
user: nobody    # PostgreSQL refuses root
files: [start.sh]
command: [sh, start.sh]
env:
  PRIMARY: db2
  PATH: /usr/lib/postgresql/15/bin:/usr/bin:/bin
  PGDATA: /data/pg
  PGHOST: localhost
  PGUSER: postgres
secrets: [pgpassword]
volumes: [{name: db3-data, at: /data}]
resources: {memory: 512Mi}
ports: [5432]
health: {command: pg_isready, start_period: 10m}
stop_signal: INT
