use std::fs;

use rkv_storage::SnapshotFile;
use sha2::{Digest, Sha256};
use tempfile::NamedTempFile;

/// A snapshot file. If the first byte is `R`, the rest is the file itself. If it is `S`, the rest
/// is the header and the chunks, each preceded by a length of two bytes. The file is then built
/// with valid checksums, so that the fuzzer gets past those checks.
pub fn snapshot(data: &[u8]) {
    match data.split_first() {
        Some((b'R', file)) => read(file),
        Some((b'S', contents)) => read(&sealed(contents)),
        _ => {}
    }
}

fn read(bytes: &[u8]) {
    let stored = store(bytes);
    if let Ok(file) = SnapshotFile::open(stored.path()) {
        assert!(file.size() == bytes.len() as u64);
        rkv_machine::fuzz::read(&file);
    }
}

fn store(bytes: &[u8]) -> NamedTempFile {
    let file = NamedTempFile::new().expect("a temporary file");
    fs::write(&file, bytes).expect("room for the file");
    file
}

/// Builds a file with valid lengths and checksums.
fn sealed(contents: &[u8]) -> Vec<u8> {
    let mut pieces = pieces(contents);
    let header = pieces.next().unwrap_or_default();
    let mut file = b"RKVSNAP\0".to_vec();
    file.extend(3_u32.to_le_bytes());
    file.extend(length(header));
    let crc = crc32fast::hash(&[&file, header].concat());
    file.extend(crc.to_le_bytes());
    file.extend(header);
    let (mut count, mut total) = (0_u64, 0);
    for chunk in pieces {
        let checked = [&count.to_le_bytes(), &length(chunk)[..], chunk].concat();
        file.extend(length(chunk));
        file.extend(crc32fast::hash(&checked).to_le_bytes());
        file.extend(chunk);
        count += 1;
        total += chunk.len() as u64;
    }
    let mut trailer = vec![0; 4];
    trailer.extend(count.to_le_bytes());
    trailer.extend(total.to_le_bytes());
    trailer.extend(<[u8; 32]>::from(Sha256::digest(&file)));
    trailer.extend(crc32fast::hash(&trailer).to_le_bytes());
    trailer.extend(b"RKVSEND\0");
    file.extend(trailer);
    file
}

fn length(bytes: &[u8]) -> [u8; 4] {
    u32::try_from(bytes.len())
        .expect("its length has two bytes")
        .to_le_bytes()
}

/// Splits the input into pieces. The last one may be shorter than its length says.
fn pieces(mut input: &[u8]) -> impl Iterator<Item = &[u8]> {
    std::iter::from_fn(move || {
        let (length, rest) = input.split_first_chunk::<2>()?;
        let length = usize::from(u16::from_le_bytes(*length));
        let (piece, rest) = rest.split_at(length.min(rest.len()));
        input = rest;
        Some(piece)
    })
}

/// A valid file, a truncated one, and the content of a file.
#[cfg(test)]
pub(super) fn seeds() -> Vec<(&'static str, Vec<u8>)> {
    let mut contents = Vec::new();
    for piece in rkv_machine::fuzz::seeds() {
        let length = u16::try_from(piece.len()).expect("a small piece");
        contents.extend(length.to_le_bytes());
        contents.extend(piece);
    }
    let file = sealed(&contents);
    vec![
        ("file", [b"R", &file[..]].concat()),
        ("cut-short", [b"R", &file[..file.len() - 70]].concat()),
        ("contents", [b"S", &contents[..]].concat()),
    ]
}

/// Otherwise the fuzzer would never get past the first bytes of a file.
#[test]
fn the_seed_snapshot_file_of_the_fuzzer_is_valid() {
    let (_, input) = seeds().swap_remove(0);
    SnapshotFile::open(store(&input[1..]).path()).unwrap();
}
