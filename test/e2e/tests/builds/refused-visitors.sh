# The authority never answers, so the route keeps its self-signed certificate.
start_server --acme-directory https://127.0.0.1:14000/dir
cat > web/server.py <<'P'
import http.server as http
class Handler(http.BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_error(400)
http.HTTPServer(("", 8000), Handler).serve_forever()
P
dockerfile 'COPY server.py /' 'EXPOSE 8000' 'CMD trap exit TERM; python3 /server.py & wait'
deploy web --route https://web.test 2> said
says 'answers with status 400' cat said
