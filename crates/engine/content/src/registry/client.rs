//! OCI distribution client that pulls from one repository. Every response is verified by digest or
//! limited in size.

use std::io::{self, Read};
use std::sync::{Mutex, OnceLock, PoisonError};

use base64::Engine;
use url::Url;

use super::docker_config::{self, TOKEN_USER};
use crate::files::{invalid, sha256_of};
use crate::images::DOCUMENT_MAX;
use prism_http::{self as http, Response, header};

const ACCEPT: &str = "application/vnd.oci.image.index.v1+json, application/vnd.docker.distribution.manifest.list.v2+json, \
                      application/vnd.oci.image.manifest.v1+json, application/vnd.docker.distribution.manifest.v2+json, */*";
const REDIRECTS_MAX: usize = 5;

pub(crate) struct Repository {
    base: Url,
    name: String,
    agent: OnceLock<ureq::Agent>,
    authorization: Mutex<Option<String>>,
}

impl Repository {
    /// A path in a mirror's URL is a folder of repositories.
    pub(super) fn new(base: Url, name: &str) -> Self {
        let folder = base
            .path()
            .split('/')
            .filter(|part| !matches!(*part, "" | "v2"));
        let name = folder.chain([name]).collect::<Vec<_>>().join("/");
        Self {
            base,
            name,
            agent: OnceLock::new(),
            authorization: Mutex::default(),
        }
    }

    pub(super) fn host(&self) -> &str {
        &self.base[url::Position::BeforeHost..url::Position::AfterPort]
    }

    fn agent(&self) -> &ureq::Agent {
        self.agent
            .get_or_init(|| http::agent(&self.base, docker_config::roots(self.host())))
    }

    /// The manifest or index of a tag or of `sha256:…`, and its digest.
    pub(crate) fn manifest(&self, which: &str) -> io::Result<(String, Vec<u8>)> {
        let response = self.get(&format!("manifests/{which}"), 0)?;
        let claimed = [Some(which), header(&response, "docker-content-digest")]
            .into_iter()
            .flatten()
            .find_map(|text| text.strip_prefix("sha256:"))
            .map(str::to_owned);
        let bytes = http::body(response, DOCUMENT_MAX)?;
        match (sha256_of(&bytes[..])?.0, claimed) {
            (real, Some(claimed)) if real != claimed => Err(invalid(format!(
                "the manifest received for {which} does not match its digest"
            ))),
            (real, _) => Ok((real, bytes)),
        }
    }

    /// A blob from an offset on.
    pub(crate) fn blob(&self, sha256: &str, offset: u64) -> io::Result<impl Read + use<>> {
        let response = self.get(&format!("blobs/sha256:{sha256}"), offset)?;
        let known = if response.status() == 206 { 0 } else { offset };
        let mut body = response.into_body().into_reader();
        io::copy(&mut body.by_ref().take(known), &mut io::sink())?;
        Ok(body)
    }

    fn get(&self, what: &str, offset: u64) -> io::Result<Response> {
        let url = self
            .base
            .join(&format!("/v2/{}/{what}", self.name))
            .map_err(io::Error::other)?;
        let (response, is_own) = self.follow(url.clone(), offset)?;
        let Some(challenge) =
            header(&response, "www-authenticate").filter(|_| is_own && response.status() == 401)
        else {
            return http::success(response);
        };
        let login = docker_config::login(self.host());
        let again = self
            .authorize(challenge, login.as_ref().ok().and_then(Option::as_ref))
            .and_then(|authorization| {
                *self
                    .authorization
                    .lock()
                    .unwrap_or_else(PoisonError::into_inner) = authorization;
                http::success(self.follow(url, offset)?.0)
            });
        again.map_err(|e| {
            let why = match login {
                _ if e.kind() != io::ErrorKind::PermissionDenied => return e,
                Ok(Some((user, _))) => {
                    format!("there is no such image, or user {user} does not have access to it")
                }
                Ok(None) => {
                    "there is no such image, or the node's account needs to run `docker login`"
                        .to_owned()
                }
                Err(helper) => helper.to_string(),
            };
            io::Error::new(e.kind(), format!("{e}; {why}"))
        })
    }

    /// The last answer, and whether it is the registry's own. Only the registry gets its credentials.
    fn follow(&self, mut url: Url, offset: u64) -> io::Result<(Response, bool)> {
        let authorization = self
            .authorization
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .clone();
        for _ in 0..=REDIRECTS_MAX {
            let is_own = url.origin() == self.base.origin();
            let mut request = self.agent().get(url.as_str()).header("accept", ACCEPT);
            if let Some(authorization) = authorization.as_ref().filter(|_| is_own) {
                request = request.header("authorization", authorization);
            }
            if offset > 0 {
                request = request.header("range", format!("bytes={offset}-"));
            }
            let response = request.call().map_err(ureq::Error::into_io)?;
            match header(&response, "location").filter(|_| response.status().is_redirection()) {
                Some(to) => url = self.may_go(&url, to)?,
                None => return Ok((response, is_own)),
            }
        }
        Err(invalid(format!(
            "the registry redirected more than {REDIRECTS_MAX} times"
        )))
    }

    /// Where a registry sends us, unless that is out of TLS, to this machine from elsewhere, or to a link-local service.
    fn may_go(&self, from: &Url, to: &str) -> io::Result<Url> {
        let url = from
            .join(to)
            .map_err(|_| invalid("the registry redirected to an invalid URL"))?;
        let is_closed = http::is_loopback(&url) && !http::is_loopback(&self.base)
            || matches!(http::address_of(&url), Some(std::net::IpAddr::V4(address)) if address.is_link_local() || address.is_unspecified());
        match is_closed || !["https", self.base.scheme()].contains(&url.scheme()) {
            true => Err(invalid(format!(
                "the registry redirected to {}://{}, which is not allowed",
                url.scheme(),
                url.host_str().unwrap_or_default()
            ))),
            false => Ok(url),
        }
    }

    /// The `Authorization` that answers a challenge.
    fn authorize(
        &self,
        challenge: &str,
        login: Option<&(String, String)>,
    ) -> io::Result<Option<String>> {
        let basic = login.map(|(user, password)| {
            format!(
                "Basic {}",
                base64::engine::general_purpose::STANDARD.encode(format!("{user}:{password}"))
            )
        });
        if !challenge.to_ascii_lowercase().starts_with("bearer") {
            return Ok(basic);
        }
        let parameter = |name: &str| {
            challenge
                .split_once(name)?
                .1
                .trim_start_matches('"')
                .split(['"', ','])
                .next()
        };
        let realm = self.may_go(
            &self.base,
            parameter("realm=")
                .ok_or_else(|| invalid("the registry's authentication challenge has no realm"))?,
        )?;
        let scope = format!("repository:{}:pull", self.name);
        let mut pairs = vec![("scope", scope.as_str())];
        pairs.extend(parameter("service=").map(|service| ("service", service)));
        let sent = match (login, basic) {
            (Some((user, token)), _) if user == TOKEN_USER => {
                pairs.extend([
                    ("grant_type", "refresh_token"),
                    ("client_id", "prism"),
                    ("refresh_token", token),
                ]);
                self.agent().post(realm.as_str()).send_form(pairs)
            }
            (_, Some(basic)) => self
                .agent()
                .get(realm.as_str())
                .query_pairs(pairs)
                .header("authorization", basic)
                .call(),
            (_, None) => self.agent().get(realm.as_str()).query_pairs(pairs).call(),
        };
        let answer: serde_json::Value = serde_json::from_slice(&http::body(
            http::success(sent.map_err(ureq::Error::into_io)?)?,
            1 << 20,
        )?)?;
        Ok(answer["token"]
            .as_str()
            .or(answer["access_token"].as_str())
            .map(|token| format!("Bearer {token}")))
    }
}
