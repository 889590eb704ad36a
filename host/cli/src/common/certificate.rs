//! Inspects the user's certificate, to warn before it expires. Afterwards, a node can only abort the handshake.

use std::fs::File;
use std::io::Read;
use std::path::Path;

use x509_parser::certificate::X509Certificate;
use x509_parser::pem::Pem;
use x509_parser::time::ASN1Time;

use crate::common::input::decoded;

const DAY: i64 = 86_400;

/// Applies `read` to each certificate in a PEM text.
pub(crate) fn of_each<T>(text: &str, read: impl Fn(&X509Certificate<'_>) -> T) -> Vec<T> {
    let blocks = Pem::iter_from_buffer(text.as_bytes()).flatten();
    blocks
        .filter_map(|pem| Some(read(&pem.parse_x509().ok()?)))
        .collect()
}

/// Applies `read` to the first certificate in a file. Returns `None` for an invalid file, which `rkv-client` reports
/// later.
pub(crate) fn of_file<T>(path: &Path, read: impl Fn(&X509Certificate<'_>) -> T) -> Option<T> {
    // Skip pipes: a pipe can be read only once, and `rkv-client` has to read it.
    let file = File::open(path.is_file().then_some(path)?).ok()?;
    let mut bytes = Vec::new();
    decoded(file).read_to_end(&mut bytes).ok()?;
    of_each(&String::from_utf8_lossy(&bytes), read)
        .into_iter()
        .next()
}

/// Warns if the certificate in a file expires soon. Returns whether it has expired.
pub(crate) fn has_expired(path: &Path) -> bool {
    let Some(validity) = of_file(path, |certificate| certificate.validity().clone()) else {
        return false;
    };
    let (begins, ends) = (
        validity.not_before.timestamp(),
        validity.not_after.timestamp(),
    );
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
