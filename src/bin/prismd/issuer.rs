//! Settings that select and configure the certificate issuer: the built-in CA or a Vault PKI mount.

use std::path::PathBuf;

use clap::Args;
use prism_daemon::VaultConfig;
use serde::Deserialize;

use crate::help;
use crate::settings::{Mode, one_of};

/// Default path of the Vault PKI mount.
const DEFAULT_MOUNT: &str = "prism";
const DEFAULT_ROLE: &str = "prism-member";

/// Issuer flags and their environment variables.
#[derive(Debug, Default, Args)]
pub(crate) struct IssuerArgs {
    /// Issuer of node certificates: `prism` (the built-in certificate authority) or `vault` (a Vault or OpenBao PKI mount) [default: prism]
    #[arg(long, global = true, env = "PRISM_ISSUER")]
    #[arg(help_heading = help::ISSUER)]
    issuer: Option<String>,
    /// Vault URL for certificates and `prismctl secret set --vault`, as https://HOST:PORT; http:// is allowed only on loopback
    #[arg(long, global = true, env = "PRISM_VAULT_ADDRESS", value_name = "URL")]
    #[arg(help_heading = help::ISSUER)]
    vault_address: Option<String>,
    /// Path of the Vault PKI mount [default: prism]
    #[arg(long, global = true, env = "PRISM_VAULT_MOUNT", value_name = "PATH")]
    #[arg(help_heading = help::ISSUER)]
    vault_mount: Option<String>,
    /// PKI role used to sign certificates [default: prism-member]
    #[arg(long, global = true, env = "PRISM_VAULT_ROLE", value_name = "NAME")]
    #[arg(help_heading = help::ISSUER)]
    vault_role: Option<String>,
    /// File containing the Vault token; read on every use, so Vault Agent can renew it
    #[arg(
        long,
        global = true,
        env = "PRISM_VAULT_TOKEN_FILE",
        value_name = "FILE"
    )]
    #[arg(help_heading = help::ISSUER)]
    vault_token_file: Option<PathBuf>,
    /// CA certificates (PEM) used to verify Vault, instead of the system's
    #[arg(long, global = true, env = "PRISM_VAULT_CA", value_name = "FILE")]
    #[arg(help_heading = help::ISSUER)]
    vault_ca: Option<PathBuf>,
    /// Vault namespace that contains the mount
    #[arg(
        long,
        global = true,
        env = "PRISM_VAULT_NAMESPACE",
        value_name = "NAME"
    )]
    #[arg(help_heading = help::ISSUER)]
    vault_namespace: Option<String>,
}

/// The issuer settings in the configuration file.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(crate) struct IssuerFile {
    issuer: Option<String>,
    vault_address: Option<String>,
    vault_mount: Option<String>,
    vault_role: Option<String>,
    vault_token_file: Option<PathBuf>,
    vault_ca: Option<PathBuf>,
    vault_namespace: Option<String>,
}

/// The configuration file keys that this module reads.
pub(crate) const FILE_KEYS: [&str; 7] = [
    "issuer",
    "vault_address",
    "vault_mount",
    "vault_role",
    "vault_token_file",
    "vault_ca",
    "vault_namespace",
];

/// What this server uses Vault for.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct VaultSettings {
    pub(crate) issuer: Option<VaultConfig>,
    pub(crate) secrets: Option<VaultConfig>,
}

/// The connection settings enable secrets; `--issuer=vault` adds certificates.
pub(crate) fn read(
    args: IssuerArgs,
    file: IssuerFile,
    mode: Mode,
) -> Result<VaultSettings, String> {
    let issuer = args.issuer.or(file.issuer);
    let address = args.vault_address.or(file.vault_address);
    let mount = args.vault_mount.or(file.vault_mount);
    let role = args.vault_role.or(file.vault_role);
    let token_file = args.vault_token_file.or(file.vault_token_file);
    let ca = args.vault_ca.or(file.vault_ca);
    let namespace = args.vault_namespace.or(file.vault_namespace);
    let kind = issuer.as_deref().unwrap_or("prism");
    let vault_issues = one_of("--issuer", kind, &["prism", "vault"])? == "vault";
    if !vault_issues && (mount.is_some() || role.is_some()) {
        let name = mount.map_or("--vault-role", |_| "--vault-mount");
        return Err(format!(
            "{name} requires --issuer=vault; by default, the cluster uses its built-in certificate authority"
        ));
    }
    let given = [
        ("--issuer=vault", vault_issues),
        ("--vault-address", address.is_some()),
        ("--vault-token-file", token_file.is_some()),
        ("--vault-ca", ca.is_some()),
        ("--vault-namespace", namespace.is_some()),
    ];
    let Some((flag, _)) = given.into_iter().find(|(_, given)| *given) else {
        return Ok(VaultSettings::default());
    };
    match mode {
        Mode::Worker => {
            return Err(format!(
                "{flag} is for servers: workers never contact Vault"
            ));
        }
        Mode::Dev if vault_issues => {
            return Err("--issuer=vault cannot be used with `dev`; use --bootstrap, --bootstrap-expect or --join".to_owned());
        }
        Mode::Dev | Mode::Bootstrap | Mode::Join | Mode::Expect => {}
    }
    let address = address.ok_or_else(|| {
        format!("{flag} needs --vault-address, such as --vault-address=https://vault:8200")
    })?;
    let token_file = token_file.ok_or_else(|| {
        format!("{flag} needs --vault-token-file, with this server's Vault token")
    })?;
    if !address.starts_with("https://") && ca.is_some() {
        return Err("--vault-ca is for an address that begins with https://".to_owned());
    }
    let absolute = |path: PathBuf| std::path::absolute(&path).unwrap_or(path);
    let config = VaultConfig {
        address,
        mount: mount.unwrap_or_else(|| DEFAULT_MOUNT.to_owned()),
        role: role.unwrap_or_else(|| DEFAULT_ROLE.to_owned()),
        token_file: absolute(token_file),
        ca: ca.map(absolute),
        namespace,
    };
    Ok(VaultSettings {
        issuer: vault_issues.then(|| config.clone()),
        secrets: Some(config),
    })
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test that cannot go on stops there")]
    use super::*;

    fn args(change: impl FnOnce(&mut IssuerArgs)) -> IssuerArgs {
        let mut args = IssuerArgs {
            issuer: Some("vault".to_owned()),
            vault_address: Some("https://vault:8200".to_owned()),
            vault_token_file: Some("t".into()),
            vault_ca: Some("/ca.pem".into()),
            ..IssuerArgs::default()
        };
        change(&mut args);
        args
    }

    #[test]
    fn secrets_need_no_vault_issuer() {
        let vault = read(args(|a| a.issuer = None), IssuerFile::default(), Mode::Dev).unwrap();
        assert!(vault.secrets.is_some() && vault.issuer.is_none());
    }

    #[test]
    fn conflicting_settings_are_rejected() {
        let none = read(IssuerArgs::default(), IssuerFile::default(), Mode::Dev);
        assert_eq!(none.unwrap(), VaultSettings::default());
        type Change = fn(&mut IssuerArgs);
        let cases: [(Mode, &str, Change); 7] = [
            (Mode::Worker, "is for servers", |_| {}),
            (Mode::Dev, "--bootstrap", |_| {}),
            (Mode::Join, "requires --issuer=vault", |a| {
                *a = IssuerArgs {
                    vault_mount: Some("pki".to_owned()),
                    ..IssuerArgs::default()
                };
            }),
            (Mode::Expect, "did you mean \"vault\"", |a| {
                a.issuer = Some("valt".to_owned());
            }),
            (Mode::Join, "needs --vault-address", |a| {
                a.vault_address = None;
            }),
            (Mode::Join, "needs --vault-token-file", |a| {
                a.vault_token_file = None;
            }),
            (Mode::Join, "begins with https", |a| {
                a.vault_address = Some("http://127.0.0.1:8200".to_owned());
            }),
        ];
        for (mode, expected, change) in cases {
            let message = read(args(change), IssuerFile::default(), mode).unwrap_err();
            assert!(message.contains(expected), "{message}");
        }
        let all = read(args(|_| {}), IssuerFile::default(), Mode::Bootstrap);
        let all = all.unwrap().issuer.unwrap();
        assert_eq!((&*all.mount, &*all.role), (DEFAULT_MOUNT, DEFAULT_ROLE));
        assert!(all.token_file.is_absolute());
    }
}
