# Services of a stack have no CPU limit, like the containers that they are compared with.
name: bench
services:
  web:
    image: localhost/bench:1
    command: [/usr/sbin/nginx, -e, stderr, -p, /site, -c, nginx.conf]
    ports: ["127.0.0.1:8001:8000"]
    x-prism:
      routes:
        - {host: bench.test, port: 8000}
        - {host: tls.bench.test, port: 8000, tls: {cert: cert, key: key}}
  client:
    image: localhost/bench:1
    command: [/bin/sleep, "3600"]
    stop_grace_period: 1s
