//! The database servers that `with` adds to an app.

use std::collections::BTreeMap;

use prism_spec::{AppSettings, SpecError};
use prism_types::Name;
use serde_json::{Value, json};

use crate::{invalid, volumes};

/// Does the work of the official image's entrypoint with the PostgreSQL in a node's `/usr`.
const HOST_POSTGRES: &str = r#"set -e
PATH=$(ls -dv /usr/lib/postgresql/$(cat "$PGDATA/PG_VERSION" 2>/dev/null || echo '*')/bin 2>/dev/null | tail -n 1):$PATH
if [ ! -d "$PGDATA" ]; then
  rm -rf "$PGDATA.new"
  printenv POSTGRES_PASSWORD > /tmp/password
  initdb -D "$PGDATA.new" -U app -A scram-sha-256 -E UTF8 --no-locale --pwfile /tmp/password
  rm /tmp/password
  echo 'host all all all scram-sha-256' >> "$PGDATA.new/pg_hba.conf"
  echo 'CREATE DATABASE app' | postgres --single -D "$PGDATA.new" -c exit_on_error=on postgres
  mv "$PGDATA.new" "$PGDATA"
fi
exec postgres -h 0.0.0.0 -k /tmp"#;

/// The configuration comes from standard input, which keeps the password out of process lists.
const REDIS: &str = "exec redis-server - <<END
bind 0.0.0.0
dir /data
appendonly yes
requirepass $REDIS_PASSWORD
END";

/// A kind of server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AddonKind {
    /// PostgreSQL, from an image that has the official image's variables.
    Postgres,
    /// Redis, from an image that has `redis-server`.
    Redis,
}

impl AddonKind {
    /// The kind with this name in `with`.
    pub fn named(name: &str) -> Option<Self> {
        [Self::Postgres, Self::Redis]
            .into_iter()
            .find(|it| it.name() == name)
    }

    /// The name in `with`.
    pub fn name(self) -> &'static str {
        match self {
            Self::Postgres => "postgres",
            Self::Redis => "redis",
        }
    }

    /// The variable in which the app gets the server's URL.
    pub fn variable(self) -> &'static str {
        match self {
            Self::Postgres => "DATABASE_URL",
            Self::Redis => "REDIS_URL",
        }
    }

    fn default_image(self) -> &'static str {
        match self {
            Self::Postgres => "postgres:17",
            Self::Redis => "redis:7.2",
        }
    }
}

/// One entry of `with`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Addon {
    /// The kind of server.
    pub kind: AddonKind,
    /// The workload's fields that the settings state.
    stated: AppSettings,
}

/// Reads `with`.
///
/// # Errors
/// Names the first invalid entry.
pub fn addons(settings: &AppSettings) -> Result<Vec<Addon>, SpecError> {
    let table = settings.get("with");
    if !table.is_null() && !table.is_object() {
        return Err(invalid(
            "with",
            "expected postgres, redis, or a table with the image of each",
        ));
    }
    let read = |(name, value): (&String, &Value)| {
        let refuse = |why: &str| invalid(&format!("with.{name}"), why);
        let kind = AddonKind::named(name).ok_or_else(|| refuse("expected postgres or redis"))?;
        let stated = match value {
            Value::Bool(true) => json!({}),
            Value::String(image) => json!({"image": image}),
            Value::Object(_) => value.clone(),
            _ => {
                return Err(refuse(
                    "expected true, an image, or a table of workload fields",
                ));
            }
        };
        Ok(Addon {
            kind,
            stated: AppSettings::of(stated),
        })
    };
    let stated = table.as_object().into_iter().flatten();
    stated
        .filter(|(_, value)| **value != false)
        .map(read)
        .collect()
}

/// The images that the add-ons name.
pub(crate) fn addon_images(settings: &AppSettings) -> BTreeMap<String, String> {
    let image = |it: Addon| {
        Some((
            it.kind.name().to_owned(),
            it.stated.get("image").as_str()?.to_owned(),
        ))
    };
    addons(settings)
        .into_iter()
        .flatten()
        .filter_map(image)
        .collect()
}

/// Writes the image of each add-on that names none: its previous one, or else today's default.
/// A later default must not reach an existing database, which another major version cannot open.
pub(crate) fn pin_addon_images(settings: &mut AppSettings, previous: &BTreeMap<String, String>) {
    for addon in addons(settings).unwrap_or_default() {
        let name = addon.kind.name();
        let image = previous
            .get(name)
            .map_or(addon.kind.default_image(), String::as_str);
        let pinned = match &settings.get("with")[name] {
            _ if !addon.stated.get("image").is_null() => continue,
            Value::Object(_) => json!({"image": image}),
            _ => json!(image),
        };
        settings.apply(&AppSettings::of(json!({"with": {name: pinned}})));
    }
}

impl Addon {
    /// The secret with the generated password.
    pub fn password_secret(&self, app: &Name) -> String {
        format!(
            "{}{}.password",
            AppSettings::secret_prefix(app),
            self.kind.name()
        )
    }

    /// The secret with [`Self::url`].
    pub fn url_secret(&self, app: &Name) -> String {
        format!(
            "{}{}.url",
            AppSettings::secret_prefix(app),
            self.kind.name()
        )
    }

    /// The URL at which the app reaches the server.
    pub fn url(&self, app: &Name, password: &str) -> String {
        let password =
            String::from_iter(
                password
                    .bytes()
                    .map(|byte| match byte.is_ascii_alphanumeric() {
                        true => char::from(byte).to_string(),
                        false => format!("%{byte:02X}"),
                    }),
            );
        match self.kind {
            AddonKind::Postgres => format!("postgresql://app:{password}@{app}-postgres:5432/app"),
            AddonKind::Redis => format!("redis://default:{password}@{app}-redis:6379/0"),
        }
    }

    /// The fields of the server's workload.
    pub(crate) fn fields(&self, app: &Name) -> AppSettings {
        let image = self
            .stated
            .get("image")
            .as_str()
            .unwrap_or(self.kind.default_image());
        let is_host = image == "host";
        let password = |variable: &str| json!({"name": self.password_secret(app), "env": variable});
        let mut fields = AppSettings::of(json!({
            "image": image, "image_volumes": (!is_host).then_some(false), "grace": "30s",
            "volumes": [volumes::managed(app, self.kind.name(), "/data")],
        }));
        fields.apply(&AppSettings::of(match self.kind {
            AddonKind::Postgres => json!({
                "env": {
                    "POSTGRES_USER": "app", "POSTGRES_DB": "app", "PGDATA": "/data/pgdata",
                    "PGUSER": "app", "PGHOST": is_host.then_some("localhost"),
                },
                "secrets": [password("POSTGRES_PASSWORD"), password("PGPASSWORD")],
                "ports": [5432], "stop_signal": "INT",
                // The entrypoint's temporary server has no TCP port, so it does not pass.
                "health": {"command": "pg_isready -q -h 127.0.0.1", "start_interval": "250ms", "start_period": "10m"},
                "command": is_host.then_some(HOST_POSTGRES),
                "user": is_host.then_some("nobody"),
            }),
            AddonKind::Redis => json!({
                "secrets": [password("REDIS_PASSWORD"), password("REDISCLI_AUTH")],
                "ports": [6379], "entrypoint": (!is_host).then(|| json!([])), "command": REDIS,
                // The port opens before the data is loaded.
                "health": {"command": "redis-cli ping | grep -q PONG", "start_interval": "250ms", "start_period": "10m"},
            }),
        }));
        fields.apply(&self.stated);
        fields
    }
}
