//! Tests port forwarding into and out of sandboxes.

use prism_test_kit::long;

use super::with_box;

#[test]
#[long]
fn a_forwarded_port_works_until_its_sandbox_stops() {
    with_box(
        r#"
head -c 9000000 /dev/urandom > f; sb cp f box:; inside 'python3 -m http.server 80 --bind 127.0.0.1 &'
prismctl sandbox forward box 0:80 > at 2> said & soon test -s at
get() { python3 -c "import urllib.request as r; r.urlretrieve('http://$(cut -d ' ' -f 1 at)/f', 'got')" && cmp f got; }
soon get; get; get
sb rm box; ends 1 wait $!; grep 'is not running' said
"#,
    );
}

#[test]
fn reverse_forwarding_supports_half_close() {
    with_box(
        r#"
python3 -uc '
import socket
server = socket.create_server(("127.0.0.1", 0)); print(server.getsockname()[1])
peer = server.accept()[0]; peer.sendall(b"%d" % len(peer.makefile("rb").read()))' > port &
soon test -s port; prismctl sandbox forward box -R "7000:$(cat port)" > at & soon test -s at
same "$(sb exec box -- python3 -c '
import socket
peer = socket.create_connection(("127.0.0.1", 7000)); peer.sendall(bytes(5000000)); peer.shutdown(1); print(peer.makefile().read())')" 5000000
"#,
    );
}

#[test]
#[long]
fn the_port_of_a_killed_forward_can_be_reused() {
    with_box(
        r#"
prismctl sandbox forward box -R 9000 > first & soon grep 9000 first
fails 'cannot listen' sb forward box -R 9000; kill -9 $!
prismctl sandbox forward box -R 9000 > second & soon grep 9000 second
"#,
    );
}
