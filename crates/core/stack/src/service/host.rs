//! Capabilities, and the settings that reach into the node.

use prism_spec::DEFAULT_CAPABILITIES;

use super::ServiceReader;
use crate::field::{KeyField, KeyResult};

/// Docker's default capabilities that earlier versions of Prism's engine could not grant.
const FORMERLY_DOCKER_ONLY: &[&str] = &["MKNOD", "NET_RAW", "SYS_CHROOT"];

impl ServiceReader<'_> {
    pub(super) fn host_key(&mut self, field: &KeyField<'_>) -> KeyResult {
        match (field.key, field.node.as_str()) {
            ("privileged", _) => self.set(field, |d| d.docker.privileged = field.is_true()),
            ("cpu_shares", _) => self.set_value(field, Some(field.count()?), |d| &mut d.docker.cpu_shares),
            ("group_add", _) => self.set_value(field, field.texts()?, |d| &mut d.docker.host.group_add),
            ("pid", Some("host")) => self.set(field, |d| d.docker.host.pid = true),
            ("ipc", Some("host")) => self.set(field, |d| d.docker.host.ipc = true),
            ("ipc", Some("private" | "shareable")) => Ok(()),
            _ => Err(field.note("a service has either its own namespace or the node's; remove this key or use `host`")),
        }
    }

    pub(super) fn capability(&mut self, field: &KeyField<'_>) -> KeyResult {
        let text = field.text()?.to_ascii_uppercase();
        let name = text.strip_prefix("CAP_").unwrap_or(&text);
        if field.key == "cap_drop" {
            return self.push(field, name.to_owned(), |d| &mut d.instance.options.cap_drop);
        }
        if !DEFAULT_CAPABILITIES.contains(&name) || FORMERLY_DOCKER_ONLY.contains(&name) {
            self.report.formerly_needed_docker(field);
        }
        self.push(field, name.to_owned(), |d| &mut d.instance.options.cap_add)
    }

    pub(super) fn security_option(&mut self, field: &KeyField<'_>) -> KeyResult {
        let text = field.text()?;
        match text.split_once(['=', ':']).unwrap_or((&text, "")) {
            ("no-new-privileges", "" | "true") => self.set(field, |d| d.instance.options.no_new_privileges = true),
            ("no-new-privileges", "false") => {
                self.report.formerly_needed_docker(field);
                Ok(())
            }
            (name @ "seccomp", value @ "unconfined") | (name @ ("apparmor" | "label"), value) if !value.is_empty() => self.push(field, format!("{name}={value}"), |d| &mut d.docker.host.security_opt),
            _ => Err(field.note("only no-new-privileges, seccomp=unconfined, apparmor=PROFILE and label=VALUE are supported")),
        }
    }

    pub(super) fn device(&mut self, field: &KeyField<'_>) -> KeyResult {
        self.report
            .only(field, &["source", "target", "permissions"]);
        let source = field.need("source")?.text()?;
        let target = field.node.str_of("target").unwrap_or(&source);
        if [&source, target]
            .iter()
            .any(|path| !path.starts_with('/') || path.contains(':'))
        {
            return Err(
                field.note("expected a device's absolute path without `:`; use `gpus` for a GPU")
            );
        }
        let permissions = field.node.str_of("permissions").unwrap_or("rwm");
        self.push(field, format!("{source}:{target}:{permissions}"), |d| {
            &mut d.docker.host.devices
        })
    }

    pub(super) fn sysctl(&mut self, field: &KeyField<'_>) -> KeyResult {
        let value = field.text()?;
        self.set(field, |d| {
            d.docker
                .host
                .sysctls
                .insert(field.key.to_owned(), value.clone())
        })
    }
}
