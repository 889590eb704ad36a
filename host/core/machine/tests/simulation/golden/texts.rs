//! Texts of the host that are hashed into digests, and that the fixed log does not reach.

use rkv_auth::AuthError;
use rkv_state::Refusal;
use rkv_types::TrapKind;
use rkv_wasm::Fault;

/// Each line of the file must stay. Later log versions may add texts.
#[test]
fn error_texts_that_are_hashed_into_digests_do_not_change() {
    let traps = (0..=u8::MAX).filter_map(TrapKind::from_code);
    let traps = traps.map(|kind| format!("trap {}: {kind}", kind.code()));
    let auth = (0..256).filter_map(AuthError::from_code);
    let auth = auth.map(|error| format!("auth {}: {error}", error.code()));
    let refusals = [Refusal::Fault(Fault::Memory), Refusal::Description];
    let refusals = refusals.map(|refusal| format!("refusal: {}", refusal.failure().message));
    let found: Vec<String> = traps.chain(auth).chain(refusals).collect();
    for line in include_str!("texts.txt").lines() {
        assert!(found.iter().any(|found| found == line), "gone: {line}");
    }
}
