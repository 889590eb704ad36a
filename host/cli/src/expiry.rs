//! Tells a user in time that the certificate expires. A node could only break off the handshake.

use std::path::Path;

use x509_parser::pem::Pem;
use x509_parser::time::ASN1Time;

const DAY: i64 = 86_400;

/// Warns if the certificate in a file expires soon. Returns whether it has expired.
pub(crate) fn has_expired(path: &Path, text: &[u8]) -> bool {
    let text = text.strip_prefix("\u{feff}".as_bytes()).unwrap_or(text);
    // The library says what is wrong with a file that cannot be read.
    let Some((begins, ends)) = Pem::iter_from_buffer(text).flatten().find_map(|pem| {
        let certificate = pem.parse_x509().ok()?;
        let validity = certificate.validity();
        Some((
            validity.not_before.timestamp(),
            validity.not_after.timestamp(),
        ))
    }) else {
        return false;
    };
    let (path, left) = (path.display(), ends - ASN1Time::now().timestamp());
    if left < 0 {
        eprintln!(
            "rkv: the certificate {path} has expired, and is not used. With a password, `rkv --user root user certify \
             NAME` makes a new one"
        );
    } else if left < (30 * DAY).min((ends - begins) / 10) {
        eprintln!("rkv: the certificate {path} expires in {} days", left / DAY);
    }
    left < 0
}
