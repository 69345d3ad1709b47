//! Resolves global settings from flags, environment variables, the contexts file and defaults, in that order.

use std::net::SocketAddr;

use clap::Args;
use prism_types::{Fault, Millis, Name, nearest, parse_duration};

use crate::context::{self, Contexts, TlsSettings};
use crate::exit::{Exit, Failure};
use crate::output::Format;
use crate::server_hints::{how_to_share_machine, how_to_start, node_of_machine};

/// Flags accepted by every subcommand.
#[derive(Args, Clone, Debug, Default)]
pub struct Globals {
    /// API URL, such as http://127.0.0.1:8008 [default: from the context]
    #[arg(
        long,
        global = true,
        env = "PRISM_API",
        value_name = "URL",
        value_parser = |text: &str| Ok::<_, std::convert::Infallible>(text.trim().to_owned()),
        help_heading = "Global options"
    )]
    pub api: Option<String>,
    /// Context to use (see `prismctl context ls`) [default: the current context]
    #[arg(
        long,
        global = true,
        env = "PRISM_CONTEXT",
        value_name = "NAME",
        help_heading = "Global options"
    )]
    pub context: Option<Name>,
    /// Namespace to use [default: from the context, or `default`]
    #[arg(
        long,
        global = true,
        env = "PRISM_NAMESPACE",
        value_name = "NAME",
        help_heading = "Global options"
    )]
    pub namespace: Option<Name>,
    /// Timeout for each request to the server [default: 30s]
    #[arg(long, global = true, env = "PRISM_TIMEOUT", value_name = "TIME", value_parser = parse_duration, help_heading = "Global options")]
    pub timeout: Option<Millis>,
    /// Output format
    #[arg(
        short,
        long,
        global = true,
        env = "PRISM_OUTPUT",
        value_name = "FORMAT",
        value_enum,
        default_value_t,
        help_heading = "Global options"
    )]
    pub output: Format,
    /// Print diagnostic details on standard error
    #[arg(short, long, global = true, help_heading = "Global options")]
    pub verbose: bool,
    /// True if `--context` was passed as a flag and `--api` was not; the context then overrides `PRISM_API`.
    #[arg(skip)]
    pub is_context_first: bool,
}

/// The same command, to which a variable that is empty is not set: CI services and Compose give unset values so.
pub fn without_empty_variables(command: clap::Command) -> clap::Command {
    command.mut_args(|arg| match arg.get_env().and_then(std::env::var_os) {
        Some(value) if value.is_empty() => arg.env(None),
        // Such as 1 and yes, as variables are usually set.
        Some(_) if matches!(arg.get_action(), clap::ArgAction::SetTrue) => {
            arg.value_parser(clap::builder::BoolishValueParser::new())
        }
        _ => arg,
    })
}

/// Whether `DEBUG=true` is set. Other programs read this variable too, so other values are ignored.
pub fn debug_requested() -> bool {
    std::env::var("DEBUG").is_ok_and(|value| value.eq_ignore_ascii_case("true"))
}

/// A server to talk to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Target {
    /// Address of its API.
    pub api: String,
    /// The bearer token, if one is known for it.
    pub token: Option<String>,
    /// The context it comes from, if it comes from one.
    pub context: Option<Name>,
    /// Namespace to work in.
    pub namespace: Option<Name>,
    /// Whether a flag or variable says that, and not the context.
    pub namespace_is_named: bool,
    /// How the server is known, if it speaks TLS.
    pub trusted: TlsSettings,
    /// Whether the person named it for this command; otherwise it is the current context.
    pub named: bool,
}

impl Target {
    /// Whether this is the throw-away node of `prismd dev`, named by nobody: it may well be gone. A context `dev` that
    /// leads to another machine is somebody's own.
    pub fn may_be_gone(&self) -> bool {
        !self.named && self.context.as_ref().is_some_and(|c| c.as_str() == "dev") && self.is_here()
    }

    /// Whether its address is one of loopback, written as `prismd` writes it.
    fn is_here(&self) -> bool {
        let address = self.api.split_once("://").map(|(_, rest)| rest.parse());
        matches!(address, Some(Ok::<SocketAddr, _>(at)) if at.ip().is_loopback())
    }
}

impl Globals {
    /// `--timeout` of this command line. The variable is set for all commands, and means one answer of the server.
    pub fn typed_timeout(&self) -> Option<prism_types::Millis> {
        let usual = std::env::var("PRISM_TIMEOUT").ok();
        let usual = usual.and_then(|text| prism_types::parse_duration(&text).ok());
        self.timeout.filter(|limit| Some(*limit) != usual)
    }

    /// How long to wait for one answer.
    pub fn patience(&self) -> std::time::Duration {
        std::time::Duration::from_millis(self.timeout.map_or(30_000, |t| t.0.max(1)))
    }

    /// The server that is meant, if there is one.
    ///
    /// # Errors
    /// When the contexts file is unreadable or has no context of that name.
    pub fn target(&self) -> Result<Option<Target>, Failure> {
        // A secret that was made from a file ends with a line break.
        let token = std::env::var("PRISM_TOKEN").map(|t| t.trim().to_owned());
        let token = token.ok().filter(|t| !t.is_empty());
        if token
            .as_ref()
            .is_some_and(|t| t.contains(|c: char| !c.is_ascii_graphic()))
        {
            return Err(Failure::usage(
                "PRISM_TOKEN is invalid: it contains spaces, line breaks or non-ASCII characters",
            ));
        }
        let all = context::path().map_or_else(|_| Ok(Contexts::default()), |p| context::load(&p));
        let all = match (all, &self.api) {
            (Ok(all), _) => all,
            // With an address of its own, the command needs no file.
            (Err(_), Some(_)) if self.context.is_none() => Contexts::default(),
            (Err(e), _) => {
                return Err(Failure::new(Exit::Usage, Fault::Contexts, e.to_string()));
            }
        };
        if self.is_api_overruled(&all) {
            // The token, pin and CA of the environment are for that other server too.
            let flags = Self {
                api: None,
                ..self.clone()
            };
            return flags.choose(&all, None);
        }
        let mut target = self.choose(&all, token)?;
        if let Some(target) = &mut target {
            let said = |name: &str| std::env::var_os(name).filter(|v| !v.is_empty());
            if let Some(pin) = said("PRISM_PIN") {
                target.trusted.pin = Some(pin.to_string_lossy().trim().to_owned());
            }
            if let Some(ca) = said("PRISM_CA") {
                target.trusted.pin = None;
                target.trusted.ca = Some(ca.into());
            }
        }
        Ok(target)
    }

    /// Whether `--context` names another server than `PRISM_API`.
    fn is_api_overruled(&self, all: &Contexts) -> bool {
        let (Some(api), Some(name)) = (&self.api, &self.context) else {
            return false;
        };
        self.is_context_first
            && of_listener(api, all).is_none()
            && all.contexts.get(name).is_some_and(|c| c.api != *api)
    }

    /// [`Globals::target`], given the file and the environment.
    fn choose(&self, all: &Contexts, token: Option<String>) -> Result<Option<Target>, Failure> {
        let listener = self.api.as_ref().and_then(|api| of_listener(api, all));
        let named_api = self.api.as_ref().filter(|_| listener.is_none());
        let name = self.context.as_ref().or(listener).or(all.current.as_ref());
        let context = match name {
            None => None,
            Some(name) => match all.contexts.get(name) {
                Some(c) => Some((name, c)),
                None if self.context.is_none() && named_api.is_some() => None,
                None => return Err(unknown(name, all)),
            },
        };
        let Some(api) = named_api
            .cloned()
            .or_else(|| context.map(|(_, c)| c.api.clone()))
        else {
            return Ok(None);
        };
        // A context's token goes only to that context's server, unless the context was named together with the address.
        let same = context.filter(|(_, c)| c.api == api || self.context.is_some());
        let namespace = self.namespace.clone();
        Ok(Some(Target {
            token: token.or_else(|| same.and_then(|(_, c)| c.token.clone())),
            context: same.map(|(name, _)| name.clone()),
            namespace_is_named: namespace.is_some(),
            namespace: namespace.or_else(|| same.and_then(|(_, c)| c.namespace.clone())),
            named: named_api.is_some() || self.context.is_some(),
            trusted: same.map(|(_, c)| c.trusted()).unwrap_or_default(),
            api,
        }))
    }
}

/// The context of the server that listens at this address: `PRISM_API` says so to a server, and whoever looks after it may have the same
/// environment, as in its container. Addresses that clients use name a scheme.
fn of_listener<'a>(api: &str, all: &'a Contexts) -> Option<&'a Name> {
    let (scheme, address) = api.split_once("://").unwrap_or(("", api));
    let at: SocketAddr = address.trim_end_matches('/').parse().ok()?;
    if !scheme.is_empty() && !at.ip().is_unspecified() {
        return None;
    }
    let is_it = |context: &context::Context| {
        let there = context.api.split_once("://").map(|(_, rest)| rest.parse());
        let Some(Ok::<SocketAddr, _>(there)) = there else {
            return false;
        };
        there == at
            || at.ip().is_unspecified() && there.ip().is_loopback() && there.port() == at.port()
    };
    let mut contexts = all.contexts.iter();
    contexts.find(|(_, c)| is_it(c)).map(|(name, _)| name)
}

fn unknown(name: &Name, all: &Contexts) -> Failure {
    let known = all.contexts.keys().map(Name::as_str);
    let near =
        nearest(name.as_str(), known).map_or(String::new(), |n| format!("; did you mean {n}?"));
    Failure::new(
        Exit::Usage,
        Fault::Contexts,
        format!("there is no context {name}{near}"),
    )
    .next("prismctl context ls, or prismctl context add NAME --api URL")
}

/// The failure of a verb that needs a server when none is known; or of one about a job that did not run here either.
pub fn no_server(job: Option<&str>) -> Failure {
    let failure = |text: String| Failure::new(Exit::Unreachable, Fault::NoServer, text);
    if let Some(job) = job {
        let job = &job[..job.floor_char_boundary(100)];
        return failure(format!(
            "there is no local run of {job}, and no server is configured"
        ))
        .next("list local runs with `prismctl job ls`, or select a server with --api");
    }
    let start = how_to_start("prismd dev", true);
    let first = node_of_machine().unwrap_or_else(|| format!("start one here with `{start}`"));
    let other = how_to_share_machine().unwrap_or("select one with --api or `prismctl context add`");
    failure("no server is configured".to_owned()).next(format!("{first}, or {other}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::context::Context;

    fn file() -> Contexts {
        let one = |api: &str, token: &str| Context {
            api: api.into(),
            token: Some(token.into()),
            namespace: Some("team".parse().unwrap()),
            ..Context::default()
        };
        Contexts {
            current: Some("dev".parse().unwrap()),
            contexts: [
                (
                    "dev".parse().unwrap(),
                    one("http://127.0.0.1:8008", "dev-token"),
                ),
                ("lab".parse().unwrap(), one("http://lab", "lab-token")),
            ]
            .into(),
        }
    }

    fn target(
        api: Option<&str>,
        context: Option<&str>,
        token: Option<&str>,
    ) -> Result<Option<Target>, Failure> {
        Globals {
            api: api.map(Into::into),
            context: context.map(|c| c.parse().unwrap()),
            ..Globals::default()
        }
        .choose(&file(), token.map(Into::into))
    }

    #[test]
    fn flags_come_before_the_file() {
        let t = target(None, None, None).unwrap().unwrap();
        assert_eq!(
            (t.api.as_str(), t.token.as_deref()),
            ("http://127.0.0.1:8008", Some("dev-token"))
        );
        assert!(t.may_be_gone());
        let t = target(None, Some("lab"), None).unwrap().unwrap();
        assert_eq!((t.api.as_str(), t.named), ("http://lab", true));
        let t = target(None, Some("dev"), Some("other")).unwrap().unwrap();
        assert_eq!(t.token.as_deref(), Some("other"));
        assert!(!t.may_be_gone());
        let mut own = file();
        own.contexts.values_mut().next().unwrap().api = "https://dev.example.org:8008".into();
        let t = Globals::default().choose(&own, None).unwrap().unwrap();
        assert!(!t.may_be_gone(), "a server that somebody calls dev");
        assert_eq!(
            Globals::default().choose(&Contexts::default(), None),
            Ok(None)
        );
    }

    #[test]
    fn a_token_never_goes_to_another_server() {
        let t = target(Some("http://elsewhere"), None, None)
            .unwrap()
            .unwrap();
        assert_eq!((t.token, t.context, t.namespace), (None, None, None));
        let t = target(Some("http://127.0.0.1:8008"), None, None)
            .unwrap()
            .unwrap();
        assert_eq!(t.token.as_deref(), Some("dev-token"));
    }

    #[test]
    fn where_a_server_listens_leads_to_it() {
        for api in [
            "0.0.0.0:8008",
            "[::]:8008",
            "http://0.0.0.0:8008",
            "127.0.0.1:8008",
        ] {
            let t = target(Some(api), None, None).unwrap().unwrap();
            assert_eq!(t.api, "http://127.0.0.1:8008");
            assert_eq!((t.token.as_deref(), t.named), (Some("dev-token"), false));
        }
        for api in ["0.0.0.0:8009", "10.0.0.1:8008", "lab:8008"] {
            let t = target(Some(api), None, None).unwrap().unwrap();
            assert_eq!((t.api.as_str(), t.token), (api, None));
        }
    }

    #[test]
    fn an_unknown_context_names_the_nearest() {
        let e = target(None, Some("lbb"), None).unwrap_err();
        assert_eq!(e.exit(), Exit::Usage);
        assert!(e.message().contains("did you mean lab?"), "{e}");
    }
}
