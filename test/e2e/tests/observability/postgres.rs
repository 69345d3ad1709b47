//! A private PostgreSQL that accepts only TLS and a password over TCP. It uses the default port, so it needs a network namespace.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;
use std::process::Command;

use prism_e2e::{Output, Running, TIMEOUT, TestEnv, until};

pub const PASSWORD: &str = "history-s3cret";

pub struct Postgres {
    running: Option<Running>,
    programs: PathBuf,
    place: TestEnv,
}

impl Postgres {
    pub fn new() -> Self {
        let versions = fs::read_dir("/usr/lib/postgresql").expect("PostgreSQL is installed");
        let programs = versions
            .flatten()
            .map(|version| version.path().join("bin"))
            .max()
            .expect("a version");
        let place = TestEnv::new();
        let identity =
            rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).expect("a certificate");
        place.write("cert.pem", identity.cert.pem());
        let key = place.write("key.pem", identity.signing_key.serialize_pem());
        fs::set_permissions(key, fs::Permissions::from_mode(0o600)).expect("the key exists");
        place.write(
            "hba.conf",
            "local all all trust\nhostssl all all 127.0.0.1/32 scram-sha-256\n",
        );
        let mut chown = Command::new("chown");
        chown.args(["-R", "postgres"]).arg(place.path());
        place.launch(chown).wait(TIMEOUT).expect(0);

        let mut postgres = Self {
            running: None,
            programs,
            place,
        };
        postgres
            .launch("initdb", &["--no-sync", "--encoding=UTF8", "--auth=trust"])
            .wait(TIMEOUT)
            .expect(0);
        postgres.start();
        postgres.query(&format!("CREATE ROLE prism LOGIN PASSWORD '{PASSWORD}'; GRANT CREATE ON DATABASE postgres TO prism"));
        postgres
    }

    fn launch(&self, program: &str, args: &[&str]) -> Running {
        let mut command = Command::new("/usr/bin/setpriv");
        command
            .args(["--reuid=postgres", "--regid=postgres", "--clear-groups"])
            .arg(self.programs.join(program))
            .args(args)
            .env_clear()
            .env("PGDATA", self.place.data())
            .env("PGHOST", self.place.work())
            .current_dir(self.place.work());
        self.place.launch(command)
    }

    pub fn start(&mut self) {
        let sockets = format!("--unix_socket_directories={}", self.place.work().display());
        let args = [
            sockets.as_str(),
            "--listen_addresses=127.0.0.1",
            "--hba_file=hba.conf",
            "--ssl=on",
            "--ssl_cert_file=../work/cert.pem",
            "--ssl_key_file=../work/key.pem",
            "--dynamic_shared_memory_type=mmap",
            "--fsync=off",
        ];
        until("PostgreSQL to accept connections", || {
            // It refuses to start while a backend of a killed server is still exiting.
            if self.running.as_mut().is_none_or(Running::has_exited) {
                self.running = Some(self.launch("postgres", &args));
            }
            (self.psql("SELECT 1").code == Some(0)).then_some(())
        });
    }

    /// Sends SIGKILL to the server and its backends.
    pub fn kill(&mut self) {
        let running = self.running.take().expect("it runs");
        let backends = prism_e2e::descendants(running.pid());
        prism_e2e::kill(running.pid());
        for backend in backends.into_iter().filter(|backend| backend.is_alive()) {
            prism_e2e::kill(backend.pid);
        }
        running.wait(TIMEOUT);
    }

    /// The flag that makes `prismd` export to this database.
    pub fn flag(&self) -> String {
        format!(
            "--history-url=postgres://prism:{PASSWORD}@127.0.0.1/postgres?sslrootcert={}",
            self.certificate()
        )
    }

    /// The path of the server's self-signed certificate, which names only 127.0.0.1.
    pub fn certificate(&self) -> String {
        format!("{}/cert.pem", self.place.work().display())
    }

    /// Writes a certificate that did not sign the server's, and returns its path.
    pub fn unrelated_certificate(&self) -> String {
        let other =
            rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).expect("a certificate");
        self.place.write("other.pem", other.cert.pem())
    }

    pub fn psql_connects(&self, url: &str) -> bool {
        self.launch("psql", &["-XAtc", "SELECT 1", url])
            .wait(TIMEOUT)
            .code
            == Some(0)
    }

    fn psql(&self, sql: &str) -> Output {
        self.launch("psql", &["-XAtc", sql]).wait(TIMEOUT)
    }

    /// Returns one line for each row, with `|` between columns.
    #[track_caller]
    pub fn query(&self, sql: &str) -> String {
        self.psql(sql).expect(0).stdout.trim().to_owned()
    }

    pub fn wait_for(&self, sql: &str, expected: &str) {
        until(&format!("{expected:?} from {sql}"), || {
            (self.psql(sql).stdout.trim() == expected).then_some(())
        });
    }
}

impl Drop for Postgres {
    fn drop(&mut self) {
        // Unlike SIGKILL, this releases the server's shared memory segment.
        if let Some(running) = self.running.take() {
            running.signal(rustix::process::Signal::QUIT);
            running.wait(TIMEOUT);
        }
    }
}
