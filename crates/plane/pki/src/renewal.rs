//! Checks whether a replacement API certificate is a renewal of the current one.

use x509_parser::prelude::{FromDer, GeneralName, X509Certificate};
use x509_parser::time::ASN1Time;

/// Why clients that take `old` would be locked out by `new` (both DER), if they would: it has ended by `now` (Unix seconds), or is another host's.
pub fn no_renewal(old: &[u8], new: &[u8], now: i64) -> Option<&'static str> {
    fn names<'a>(of: &'a X509Certificate<'a>) -> &'a [GeneralName<'a>] {
        let names = of.subject_alternative_name().ok().flatten();
        names.map_or(&[], |names| &names.value.general_names)
    }
    let (_, old) = X509Certificate::from_der(old).ok()?;
    let (_, new) = X509Certificate::from_der(new).ok()?;
    if ASN1Time::from_timestamp(now).is_ok_and(|now| new.validity().not_after < now) {
        return Some("it has expired");
    }
    let (before, after) = (names(&old), names(&new));
    let is_anothers = !before.is_empty() && !before.iter().any(|name| after.contains(name));
    is_anothers.then_some(
        "it shares no names with the previous certificate; if that is intended, restart the server",
    )
}
