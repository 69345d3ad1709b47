services:
  web:
    build: .
    command: python3 -u -m http.server 8000
    healthcheck:
      test: [CMD, python3, -c, "import socket; socket.create_connection(('localhost', 8000))"]
      interval: 2s
  visitor:
    build: .
    command:
      - python3
      - -uc
      - |
        import time, urllib.request
        while True:
            print(urllib.request.urlopen("http://web:8000/").read().decode(), end="")
            time.sleep(10)
    depends_on:
      web: {condition: service_healthy}
