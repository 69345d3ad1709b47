//! Parses `Accept` and `Accept-Encoding` headers, including quality values.

pub(crate) const JSON: &str = "application/json";
pub(crate) const LINES: &str = "application/x-ndjson";
pub(crate) const EVENTS: &str = "text/event-stream";
pub(crate) const BYTES: &str = "application/octet-stream";

/// The weight that a header gives to something, by the entry that names it most closely.
pub(crate) fn weight(header: &str, offer: &str) -> f32 {
    let entries = header.split(',').filter_map(|entry| {
        let entry = entry.to_ascii_lowercase();
        let mut parts = entry.split(';').map(str::trim);
        let name = parts.next()?;
        let is_meant = name == offer
            || name == "*/*"
            || name.ends_with("/*") && offer.starts_with(name.trim_end_matches('*'));
        let weight = parts.find_map(|part| part.strip_prefix("q=")?.parse().ok());
        is_meant.then(|| (name.matches('*').count(), weight.unwrap_or(1.0)))
    });
    entries
        .min_by_key(|(stars, _)| *stars)
        .map_or(0.0, |(_, weight)| weight)
}

/// The offer with the highest weight; of equals the first, which is what a client gets that says nothing.
pub(crate) fn best(header: &str, offers: &[&'static str]) -> &'static str {
    let best = offers
        .iter()
        .rev()
        .max_by(|a, b| weight(header, a).total_cmp(&weight(header, b)));
    best.copied().unwrap_or(JSON)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn weights_decide_and_then_the_order_of_offers() {
        for (header, wanted) in [
            ("", JSON),
            ("text/event-stream, application/json", JSON),
            ("application/json;q=0.5, Text/Event-Stream", EVENTS),
            ("*/*, application/json; q=0", EVENTS),
            ("text/html, image/gif, *; q=.2, */*; q=.2", JSON),
        ] {
            assert_eq!(best(header, &[JSON, EVENTS]), wanted, "{header}");
        }
    }
}
