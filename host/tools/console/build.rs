//! Generates the list of all files in `web`, which the crate embeds.

use std::path::{Path, PathBuf};
use std::{env, fs, io};

fn list(folder: &Path, prefix: &str, lines: &mut Vec<String>) -> io::Result<()> {
    for entry in fs::read_dir(folder)? {
        let entry = entry?;
        let name = format!("{prefix}{}", entry.file_name().display());
        if entry.file_type()?.is_dir() {
            list(&entry.path(), &format!("{name}/"), lines)?;
        } else if [".html", ".css", ".js", ".svg"]
            .iter()
            .any(|end| name.ends_with(end))
        {
            let path = format!("concat!(env!(\"CARGO_MANIFEST_DIR\"), \"/web/\", {name:?})");
            lines.push(format!("({name:?}, include_bytes!({path})),"));
        }
    }
    Ok(())
}

fn main() -> io::Result<()> {
    println!("cargo::rerun-if-changed=web");
    let mut lines = Vec::new();
    list(Path::new("web"), "", &mut lines)?;
    lines.sort();
    let folder = PathBuf::from(env::var_os("OUT_DIR").expect("cargo sets it"));
    fs::write(folder.join("files.rs"), format!("&[{}]", lines.join("\n")))
}
