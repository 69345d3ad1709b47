//! Tests that common Debian programs give the same output inside and outside a sandbox. Needs root.

use prism_e2e::SharedServer;
use prism_test_kit::{every_test, needs};

every_test!(group(programs), long, needs(root));

static SERVER: SharedServer = SharedServer::new();

/// Runs a script as an unprivileged user on the host and in a sandbox, and compares the output.
fn assert_same_output(name: &str, script: &str) {
    let server = SERVER.get();
    server.place.write(name, script);
    server.bash(&format!(r#"lines=$(cat {name}); dir=$(mktemp -d -p /tmp); chown nobody "$dir"; trap 'rm -rf "$dir"' EXIT
here=$(cd "$dir"; setpriv --reuid=nobody --regid=nogroup --clear-groups env -i HOME="$dir" LANG=C.UTF-8 PATH=/usr/sbin:/usr/bin bash -ec "$lines")
box=$(sb create --memory 1Gi); there=$(sb exec -u user -e PATH=/usr/sbin:/usr/bin "$box" -- bash -ec "$lines"); sb rm "$box"
test -n "$here"; same "$there" "$here""#));
}

#[test]
fn tar_restores_file_ownership() {
    SERVER.get().bash(
        r#"touch f; tar --owner=1234 --group=1234 -cf f.tar f; box=$(sb create); sb cp f.tar "$box:"
same "$(sb exec "$box" -- sh -ec 'tar xf f.tar; stat -c %u f')" 1234; sb rm "$box""#,
    );
}

#[test]
#[needs(postgres)]
fn postgresql() {
    assert_same_output(
        "postgresql",
        r#"PATH=$PATH:$(ls -d /usr/lib/postgresql/*/bin | tail -n 1); initdb -N -D db > /dev/null
pg_ctl -s -D db -o "-h '' -k $PWD" -l log start; trap 'pg_ctl -s -D db stop' EXIT; psql -h "$PWD" -Atc 'select 6 * 7' postgres"#,
    );
}

#[test]
#[needs(redis)]
fn redis() {
    assert_same_output(
        "redis",
        r#"redis-server --port 0 --unixsocket s > log & for _ in $(seq 300); do redis-cli -s s ping > /dev/null 2>&1 && break; sleep 0.1; done
redis-cli -s s incr n; redis-cli -s s shutdown save; wait; ls dump.rdb"#,
    );
}

#[test]
#[needs(curl, nginx)]
fn nginx() {
    assert_same_output(
        "nginx",
        r#"echo hello > a.css; temp=$(printf '%s_temp_path t; ' client_body proxy fastcgi uwsgi scgi)
echo "pid p; events {} http { include /etc/nginx/mime.types; access_log off; $temp server { listen unix:$PWD/s; root $PWD; } }" > conf
nginx -p "$PWD" -e log -c conf; trap 'kill $(cat p)' EXIT; curl -sS -w '%{content_type}' --unix-socket s http://localhost/a.css"#,
    );
}

#[test]
#[needs(common_programs)]
fn java() {
    assert_same_output(
        "java",
        r#"echo 'class A { public static void main(String[] a) { System.out.println(java.util.UUID.randomUUID().version()); } }' > A.java; javac A.java; java A"#,
    );
}

#[test]
#[needs(node)]
fn node() {
    assert_same_output(
        "node",
        r#"node -e 'const s = require("http").createServer((q, a) => a.end("hello")).listen(0, "127.0.0.1", async () => {
console.log(await (await fetch("http://127.0.0.1:" + s.address().port)).text()); process.exit() })'"#,
    );
}

#[test]
#[needs(common_programs)]
fn go() {
    assert_same_output(
        "go",
        r#"echo 'package main; func main() { println(6 * 7) }' > a.go; go build a.go; ./a 2>&1"#,
    );
}

#[test]
#[needs(common_programs)]
fn r() {
    assert_same_output(
        "r",
        r#"Rscript -e 'png("a.png"); plot(cars); dev.off(); coef(lm(dist ~ speed, cars))'; md5sum a.png"#,
    );
}

#[test]
fn git() {
    assert_same_output(
        "git",
        r#"git init -q a; git -C a -c user.name=a -c user.email=a@localhost commit -q --allow-empty -m first; git -C a update-server-info
python3 -um http.server 0 --bind 127.0.0.1 > log & trap "kill $!" EXIT; for _ in $(seq 300); do grep -q http: log || sleep 0.1; done
git clone -q "$(grep -o 'http://[0-9.:]*' log)/a/.git" b; git -C b log --format=%s"#,
    );
}

#[test]
#[needs(chromium)]
fn chromium() {
    assert_same_output(
        "chromium",
        r#"echo '<script>document.write(6 * 7)</script>' > a.html
chromium --headless --no-sandbox --host-resolver-rules='MAP * ~NOTFOUND' --dump-dom "file://$PWD/a.html""#,
    );
}

#[test]
#[needs(common_programs)]
fn tmux() {
    assert_same_output(
        "tmux",
        r#"SHELL=/bin/sh tmux -S s new -d 'stty size > size; tmux wait -S up; sleep 60'; tmux -S s wait up; tmux -S s kill-server; cat size"#,
    );
}

#[test]
#[needs(common_programs)]
fn gdb() {
    assert_same_output(
        "gdb",
        r#"echo 'int f(int n) { return n; } int main() { return f(42); }' > a.c; cc -g a.c; SHELL=/bin/sh gdb -batch -ex 'break f' -ex run -ex 'print n' a.out | grep '= 42'"#,
    );
}

#[test]
#[needs(sqlite3)]
fn sqlite() {
    assert_same_output(
        "sqlite",
        r#"sqlite3 db 'pragma journal_mode=wal; create table t(n); insert into t values (42); select n from t'"#,
    );
}

#[test]
#[needs(common_programs)]
fn ffmpeg() {
    assert_same_output(
        "ffmpeg",
        r#"ffmpeg -v error -f lavfi -i testsrc=d=1 a.mp4; ffprobe -v error -show_entries stream=nb_frames a.mp4"#,
    );
}

#[test]
#[needs(common_programs)]
fn pandoc() {
    assert_same_output(
        "pandoc",
        r#"echo '# Title' | pandoc -o a.docx; pandoc a.docx -t html"#,
    );
}

/// Compares only the executed programs, because the number of lines per system call depends on scheduling.
#[test]
#[needs(common_programs)]
fn strace() {
    assert_same_output(
        "strace",
        r#"strace -f -o log sh -c 'ls > /dev/null'; grep -o 'execve("[^"]*"' log"#,
    );
}

#[test]
#[needs(common_programs)]
fn make_with_a_sanitizer() {
    assert_same_output(
        "make_with_a_sanitizer",
        r#"echo 'int main() { __builtin_puts("hello"); }' > a.c; make CFLAGS=-fsanitize=address a; ./a"#,
    );
}

#[test]
fn python() {
    assert_same_output(
        "python",
        r#"python3 -c 'import multiprocessing as m, platform; print(m.Pool(2).map(abs, [-1, -2]), platform.freedesktop_os_release()["ID"])'"#,
    );
}

#[test]
#[needs(common_programs)]
fn fonts() {
    assert_same_output("fonts", r#"fc-match sans; fc-match monospace"#);
}

#[test]
fn lscpu() {
    assert_same_output("lscpu", r#"lscpu -p=cpu,core,socket"#);
}

#[test]
#[needs(common_programs)]
fn perl() {
    assert_same_output(
        "perl",
        r#"perl -MFile::Temp=tempfile -E 'my ($f) = tempfile(UNLINK => 1); say flock $f, 2'"#,
    );
}
