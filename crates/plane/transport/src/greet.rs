//! The eight-byte handshake that identifies the protocol and negotiates its version.

use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

use crate::WireError;
use crate::versions::{OURS, PROTOCOL_VERSIONS, STAGING};

/// What every connection begins with.
const MAGIC: [u8; 4] = *b"PRSM";

/// Greets and is greeted; answers the newest version that both speak.
///
/// # Errors
/// When there is none, or the other end is something else.
pub(crate) async fn greet<S>(stream: &mut S) -> Result<u16, WireError>
where
    S: AsyncRead + AsyncWrite + Unpin,
{
    stream.write_all(&greeting(OURS)).await?;
    stream.flush().await?;
    let mut theirs = [0; 8];
    stream
        .read_exact(&mut theirs)
        .await
        .map_err(|e| match e.kind() {
            std::io::ErrorKind::UnexpectedEof => WireError::Closed,
            _ => e.into(),
        })?;
    choose(OURS, theirs)
}

#[doc(hidden)]
pub fn greeting((min, max): (u16, u16)) -> [u8; 8] {
    let ([a, b], [c, d]) = (min.to_le_bytes(), max.to_le_bytes());
    let [p, r, s, m] = MAGIC;
    [p, r, s, m, a, b, c, d]
}

#[doc(hidden)]
pub fn choose((ours_min, ours_max): (u16, u16), theirs: [u8; 8]) -> Result<u16, WireError> {
    let [p, r, s, m, a, b, c, d] = theirs;
    let (theirs_min, theirs_max) = (u16::from_le_bytes([a, b]), u16::from_le_bytes([c, d]));
    if [p, r, s, m] != MAGIC || theirs_min > theirs_max {
        return Err(WireError::Stranger);
    }
    let newest = ours_max.min(theirs_max);
    // The handshake announces a range, so it cannot exclude the unreleased versions 4 to 8.
    let is_unreleased = newest > ours_min && !PROTOCOL_VERSIONS.contains(&newest);
    let ours_min = if is_unreleased { STAGING } else { ours_min };
    if newest < ours_min.max(theirs_min) {
        return Err(WireError::Version {
            theirs_min,
            theirs_max,
            ours_min,
            ours_max,
        });
    }
    Ok(newest)
}
