//! `rkv:script`: a module that consists of an interpreter and a script.

use wasmparser::BinaryReader;

/// The interface that an interpreter exports.
pub(crate) const INTERPRETER: &str = "rkv:script/interpreter@0.1.0";

const SERVICE_SECTION: &str = "rkv:script";
const RULE_SECTION: &str = "rkv:rule";
const SOURCE_SECTION: &str = "rkv:source";
const HEADER_BYTES: usize = 8;
const CUSTOM_SECTION: u8 = 0;

/// Splits a component into the part that is compiled, and its script. The script is empty if the component has none.
pub(crate) fn split_script(wasm: &[u8]) -> (&[u8], &[u8]) {
    let found = find(wasm, SERVICE_SECTION).or_else(|| find(wasm, RULE_SECTION));
    found.unwrap_or((wasm, &[]))
}

/// Whether a component has a script that is a rule.
pub(crate) fn has_rule(wasm: &[u8]) -> bool {
    find(wasm, RULE_SECTION).is_some()
}

/// The hash of the sources, which `rkv` appends if the tool of a language builds other bytes each time.
pub(crate) fn source_hash(wasm: &[u8]) -> Option<[u8; 32]> {
    find(wasm, SOURCE_SECTION)?.1.try_into().ok()
}

fn find<'a>(wasm: &'a [u8], name: &str) -> Option<(&'a [u8], &'a [u8])> {
    let mut sections = BinaryReader::new(wasm, 0);
    sections.read_bytes(HEADER_BYTES).ok()?;
    loop {
        let (start, id) = (sections.current_position(), sections.read_u8().ok()?);
        let mut content = sections.read_reader().ok()?;
        if sections.eof() {
            let is_script = id == CUSTOM_SECTION && content.read_string().ok()? == name;
            let script = &wasm[wasm.len() - content.bytes_remaining()..];
            return is_script.then_some((&wasm[..start], script));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_embedded_script_is_extracted_only_if_it_is_the_complete_last_wasm_section() {
        let (code, section) = (b"\0asm\x0d\0\x01\0\0\x02\x01a", b"\0\x0d\x0arkv:scriptab");
        let module = [&code[..], section].concat();
        assert_eq!(split_script(&module), (&code[..], &b"ab"[..]));
        let followed = [&module[..], b"\0\x02\x01a"].concat();
        let cut = (0..module.len()).map(|end| &module[..end]);
        for other in cut.chain([&followed[..]]) {
            assert_eq!(split_script(other), (other, &[][..]));
        }
    }
}
