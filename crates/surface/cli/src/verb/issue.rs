//! `ca issue`: issue an API client certificate. The private key is generated locally and never sent.

use std::fs::OpenOptions;
use std::io::Write;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use clap::Args;
use prism_api::{CaIssue, CaIssued, Op};
use prism_client::RawRequest;
use prism_pki::Key;
use prism_types::{Fault, Name, Noun, Verb};

use crate::exit::Failure;
use crate::output::{CliOutput, Format, Table, human};
use crate::server::{Server, typed};
use crate::verb::token::{RoleArg, duration_text, some, words};

/// Issue a client certificate to use instead of an API token.
#[derive(Args, Debug)]
pub struct IssueArgs {
    /// Certificate name, also used for the output files
    name: Name,
    /// Role to grant
    #[arg(long, value_enum, default_value = "submitter")]
    role: RoleArg,
    /// Restrict access to this namespace; may be repeated [default: all]
    #[arg(long = "namespace", value_name = "NAME")]
    namespace: Vec<Name>,
    /// Restrict access to this resource type; may be repeated [default: all]
    #[arg(long = "resource", value_name = "RESOURCE", value_parser = words(Noun::ALL))]
    resources: Vec<Noun>,
    /// Restrict access to this action; may be repeated [default: all that the role allows]
    #[arg(long = "verb", value_name = "VERB", value_parser = words(Verb::ALL))]
    verbs: Vec<Verb>,
    /// Validity period, at most 90d
    #[arg(long, value_name = "TIME", value_parser = duration_text, default_value = "30d")]
    expires_in: String,
    /// Allow jobs with `isolation: none` or host `volumes`, which grants the full access of the node's user account
    #[arg(long)]
    allow_plain: bool,
    /// Directory for NAME.pem, NAME.key and NAME-ca.pem
    #[arg(long, value_name = "DIR", default_value = ".")]
    out: PathBuf,
}

fn create(path: &Path, text: &str) -> Result<(), Failure> {
    let write = || {
        let mut file = OpenOptions::new()
            .write(true)
            .create_new(true)
            .mode(0o600)
            .open(path)?;
        let written = file
            .write_all(text.as_bytes())
            .and_then(|()| file.sync_all());
        // A part of it would be in the way of the next try.
        written.inspect_err(|_| drop(std::fs::remove_file(path)))
    };
    write()
        .map_err(|e: std::io::Error| Failure::file(format!("cannot write {}: {e}", path.display())))
}

fn no_key(why: &prism_pki::IdentityError) -> Failure {
    Failure::failed(Fault::File, format!("cannot generate a key: {why}"))
}

/// Does it.
///
/// # Errors
/// What the server says, or when a file is there already or cannot be written.
pub async fn run(args: IssueArgs, server: &Server, out: &CliOutput) -> Result<(), Failure> {
    let file = |end: &str| args.out.join(format!("{}{end}", args.name));
    let (certificate, key, authority) = (file(".pem"), file(".key"), file("-ca.pem"));
    for path in [&certificate, &authority] {
        if path.exists() {
            return Err(Failure::file(format!("{} already exists", path.display())));
        }
    }
    let made = Key::generate().map_err(|e| no_key(&e))?;
    // Kept before it is asked for: what was signed for a key that is lost is of no use.
    create(&key, &made.to_pem())?;
    let body = CaIssue {
        name: args.name.to_string(),
        role: args.role.into(),
        namespaces: some(args.namespace),
        resources: some(args.resources),
        verbs: some(args.verbs),
        expires_in: args.expires_in,
        allow_plain: args.allow_plain.then_some(true),
        request: made.request_pem().map_err(|e| no_key(&e))?,
    };
    let answer = match server.ask(RawRequest::new(Op::CaIssue).json(&body)).await {
        Ok(answer) => answer,
        Err(failure) => {
            // Nothing stands for it; if the answer was lost, an administrator sees it in `token ls`.
            let _gone = std::fs::remove_file(&key);
            return Err(failure);
        }
    };
    let issued: CaIssued = typed(&answer)?;
    let undo = |path: &Path| drop(std::fs::remove_file(path));
    create(&certificate, &issued.certificate)
        .and_then(|()| create(&authority, &issued.authority).inspect_err(|_| undo(&certificate)))
        .inspect_err(|_| undo(&key))?;
    if out.format != Format::Table {
        return out.doc(&answer, Table::fields);
    }
    out.print(&format!(
        "id           {}\nrole         {}\nvalid until  {}\ncertificate  {}\nkey          {}\nauthority    {}\n",
        issued.id,
        issued.role,
        human::moment(issued.expires),
        certificate.display(),
        key.display(),
        authority.display(),
    ))?;
    out.note(&format!(
        "the certificate acts as a token: revoke it with prismctl token revoke {}",
        issued.id
    ));
    Ok(())
}
