//! A minimal HTTP/1.1 client for tests, which can also send malformed requests.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use serde_json::Value;

/// Socket read and write timeout.
const IO_TIMEOUT: Duration = Duration::from_secs(60);

/// A client for a server's API.
#[derive(Clone, Debug)]
pub struct Api {
    /// Host and port.
    pub address: String,
    /// Bearer token, if any.
    pub token: Option<String>,
}

/// An HTTP response.
#[derive(Clone, Debug)]
pub struct Response {
    /// The status.
    pub status: u16,
    /// Headers, with names in lower case.
    pub headers: Vec<(String, String)>,
    /// The whole body.
    pub body: Vec<u8>,
    /// Whether the connection closed before the body was complete.
    pub is_truncated: bool,
}

/// Iterates over the lines of a streaming response as they arrive.
#[derive(Debug)]
pub struct Lines {
    reader: BufReader<TcpStream>,
    chunked: bool,
    chunk_remaining: usize,
    has_last_chunk: bool,
    line: Vec<u8>,
}

impl Api {
    /// Returns a copy of the client with another token, or none.
    #[must_use]
    pub fn with_token(&self, token: Option<&str>) -> Self {
        Self {
            address: self.address.clone(),
            token: token.map(str::to_owned),
        }
    }

    /// Sends a `GET` request.
    ///
    /// # Panics
    /// If there is no response.
    #[track_caller]
    pub fn get(&self, path: &str) -> Response {
        self.send("GET", path, &[], b"")
    }

    /// Sends a `POST` request with a JSON body.
    ///
    /// # Panics
    /// If there is no response.
    #[track_caller]
    pub fn post(&self, path: &str, body: &Value) -> Response {
        let headers = [("content-type", "application/json")];
        self.send("POST", path, &headers, body.to_string().as_bytes())
    }

    /// Sends a `DELETE` request.
    ///
    /// # Panics
    /// If there is no response.
    #[track_caller]
    pub fn delete(&self, path: &str) -> Response {
        self.send("DELETE", path, &[], b"")
    }

    /// Sends a request.
    ///
    /// # Panics
    /// If there is no response.
    #[track_caller]
    pub fn send(
        &self,
        method: &str,
        path: &str,
        headers: &[(&str, &str)],
        body: &[u8],
    ) -> Response {
        self.try_send(method, path, headers, body)
            .unwrap_or_else(|e| panic!("{method} {path}: {e:#}"))
    }

    /// Sends a request.
    ///
    /// # Errors
    /// Fails if there is no response.
    pub fn try_send(
        &self,
        method: &str,
        path: &str,
        headers: &[(&str, &str)],
        body: &[u8],
    ) -> Result<Response> {
        self.raw(
            &[
                self.head(method, path, headers, body.len()).as_bytes(),
                body,
            ]
            .concat(),
        )
    }

    /// Retries a request that is rejected or truncated by a leader change, as real clients do.
    ///
    /// # Panics
    /// If there is no response.
    #[track_caller]
    pub fn send_with_retries(
        &self,
        method: &str,
        path: &str,
        headers: &[(&str, &str)],
        body: &[u8],
    ) -> Response {
        crate::wait::until(&format!("a whole response to {method} {path}"), || {
            let response = self.send(method, path, headers, body);
            let is_transient = response.is_truncated || matches!(response.status, 503 | 504);
            (!is_transient).then_some(response)
        })
    }

    /// Sends raw bytes and reads the response.
    ///
    /// # Errors
    /// Fails if there is no response.
    pub fn raw(&self, bytes: &[u8]) -> Result<Response> {
        let mut stream = self.connect()?;
        // The server may reject the request before reading all of it, so read the response even if the write fails.
        let sent = stream.write_all(bytes);
        let mut reader = BufReader::new(stream);
        let head = head(&mut reader).with_context(|| format!("no answer (sent: {sent:?})"))?;
        let mut lines = Lines::new(reader, &head.1);
        let mut body = Vec::new();
        let is_truncated =
            match header(&head.1, "content-length").and_then(|l| l.parse::<u64>().ok()) {
                Some(length) => {
                    lines.reader.take(length).read_to_end(&mut body)?;
                    (body.len() as u64) < length
                }
                None => {
                    while lines.fill(&mut body)? {}
                    lines.chunked && !lines.has_last_chunk
                }
            };
        Ok(Response {
            status: head.0,
            headers: head.1,
            body,
            is_truncated,
        })
    }

    /// Sends a `GET` request and streams the response.
    ///
    /// # Errors
    /// Fails if there is no response or the status is not 200.
    pub fn follow(&self, path: &str, headers: &[(&str, &str)]) -> Result<Lines> {
        let mut stream = self.connect()?;
        stream.write_all(self.head("GET", path, headers, 0).as_bytes())?;
        let mut reader = BufReader::new(stream);
        let (status, headers) = head(&mut reader)?;
        if status != 200 {
            bail!("GET {path}: status {status}");
        }
        Ok(Lines::new(reader, &headers))
    }

    fn connect(&self) -> Result<TcpStream> {
        let stream = TcpStream::connect(&self.address)
            .with_context(|| format!("connecting to {}", self.address))?;
        stream.set_read_timeout(Some(IO_TIMEOUT))?;
        stream.set_write_timeout(Some(IO_TIMEOUT))?;
        Ok(stream)
    }

    fn head(&self, method: &str, path: &str, headers: &[(&str, &str)], length: usize) -> String {
        let mut head = format!(
            "{method} {path} HTTP/1.1\r\nhost: {}\r\nconnection: close\r\ncontent-length: {length}\r\n",
            self.address
        );
        if let Some(token) = &self.token {
            head.push_str(&format!("authorization: Bearer {token}\r\n"));
        }
        for (name, value) in headers {
            head.push_str(&format!("{name}: {value}\r\n"));
        }
        head.push_str("\r\n");
        head
    }
}

impl Response {
    /// Looks up a header by its lower-case name.
    pub fn header(&self, name: &str) -> Option<&str> {
        header(&self.headers, name)
    }

    /// The body as text.
    pub fn text(&self) -> String {
        String::from_utf8_lossy(&self.body).into_owned()
    }

    /// Asserts the status and returns the response.
    ///
    /// # Panics
    /// If the status differs. The message includes the body.
    #[track_caller]
    pub fn expect(self, status: u16) -> Self {
        assert_eq!(self.status, status, "{}", self.text());
        self
    }

    /// Parses the body as JSON.
    ///
    /// # Panics
    /// If it is not valid JSON.
    #[track_caller]
    pub fn json(&self) -> Value {
        serde_json::from_slice(&self.body)
            .unwrap_or_else(|e| panic!("status {}, no JSON ({e}): {}", self.status, self.text()))
    }
}

impl Lines {
    fn new(reader: BufReader<TcpStream>, headers: &[(String, String)]) -> Self {
        Self {
            reader,
            chunked: header(headers, "transfer-encoding") == Some("chunked"),
            chunk_remaining: 0,
            has_last_chunk: false,
            line: Vec::new(),
        }
    }

    /// Appends the next bytes of the body to `into`. Returns `false` at the end.
    fn fill(&mut self, into: &mut Vec<u8>) -> io::Result<bool> {
        if self.chunked && self.chunk_remaining == 0 {
            let mut size = String::new();
            self.reader.read_line(&mut size)?;
            if size.trim().is_empty() {
                size.clear();
                self.reader.read_line(&mut size)?;
            }
            self.chunk_remaining = usize::from_str_radix(size.trim(), 16).unwrap_or(0);
            if self.chunk_remaining == 0 {
                self.has_last_chunk = size.trim() == "0";
                return Ok(false);
            }
        }
        let buffered = self.reader.fill_buf()?;
        let taken = if self.chunked {
            buffered.len().min(self.chunk_remaining)
        } else {
            buffered.len()
        };
        into.extend_from_slice(&buffered[..taken]);
        self.reader.consume(taken);
        if self.chunked {
            self.chunk_remaining -= taken;
        }
        Ok(taken > 0)
    }
}

impl Iterator for Lines {
    type Item = String;

    /// Returns `None` at the end of the body or after a read timeout.
    fn next(&mut self) -> Option<String> {
        loop {
            if let Some(end) = self.line.iter().position(|b| *b == b'\n') {
                let line: Vec<u8> = self.line.drain(..=end).collect();
                return Some(String::from_utf8_lossy(&line).trim_end().to_owned());
            }
            let mut more = Vec::new();
            if !self.fill(&mut more).unwrap_or(false) {
                return None;
            }
            self.line.extend(more);
        }
    }
}

fn header<'h>(headers: &'h [(String, String)], name: &str) -> Option<&'h str> {
    headers
        .iter()
        .find(|(n, _)| n == name)
        .map(|(_, v)| v.as_str())
}

/// Reads the status line and headers.
fn head(reader: &mut impl BufRead) -> Result<(u16, Vec<(String, String)>)> {
    let mut line = String::new();
    reader.read_line(&mut line)?;
    let status = line
        .split(' ')
        .nth(1)
        .and_then(|s| s.parse().ok())
        .with_context(|| format!("not a status line: {line:?}"))?;
    let mut headers = Vec::new();
    loop {
        let mut line = String::new();
        reader.read_line(&mut line)?;
        match line.trim_end().split_once(':') {
            Some((name, value)) => headers.push((name.to_lowercase(), value.trim().to_owned())),
            None => return Ok((status, headers)),
        }
    }
}
