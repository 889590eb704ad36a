//! Finds and reads the modules of a script. A module's name is its path from the folder of the first module, so that a
//! script gives the same bytes on every machine.

use std::fs::File;
use std::io::Read;
use std::path::Path;

use rkv_script::SDK_PREFIX;

/// The specifier by which a module imports itself.
pub(crate) const SELF: &str = "rkv:self";

const MAX_FILE_BYTES: u64 = 8 << 20;

macro_rules! sdk {
    ($($name:literal)+) => {
        [$(($name, include_str!(concat!("../../../../fsm-guest/script/sdk/", $name)))),+]
    };
}

const SDK: [(&str, &str); 14] = sdk!("access.ts" "bundle.ts" "decimal.ts" "freeze.ts" "globals.ts" "host.ts" "index.ts" "packages.ts" "rule.ts" "runtime.ts" "test.ts" "types.ts" "url.ts" "web.ts");

/// The names that an import in the module `base` can mean, the preferred one first.
pub(crate) fn candidates(base: &str, specifier: &str) -> Result<Vec<String>, String> {
    let own = match specifier {
        SELF => return Ok(vec![base.to_owned()]),
        "rkv" => Some("index.ts"),
        "rkv/test" => Some("test.ts"),
        _ if base.starts_with(SDK_PREFIX) => specifier.strip_prefix("./"),
        _ => specifier.strip_prefix(SDK_PREFIX),
    };
    if let Some(name) = own {
        return Ok(vec![format!("{SDK_PREFIX}{name}")]);
    }
    if !["./", "../"]
        .iter()
        .any(|start| format!("{specifier}/").starts_with(start))
    {
        return Err(format!(
            "cannot import {specifier:?}: a service imports \"rkv\", npm packages, and files by a path that begins with ./ or ../"
        ));
    }
    let mut parts: Vec<&str> = base.split('/').collect();
    parts.pop();
    for part in specifier.split('/').filter(|it| !["", "."].contains(it)) {
        match parts.last() {
            Some(last) if part == ".." && *last != ".." => drop(parts.pop()),
            _ => parts.push(part),
        }
    }
    let name = parts.join("/");
    let index = |file| [&parts[..], &[file]].concat().join("/");
    Ok(match name.strip_suffix(".js") {
        // TypeScript lets an import name the file that it would compile to, and prefers the source.
        Some(stem) => vec![format!("{stem}.ts"), name],
        None if crate::is_script(Path::new(&name)) || name.ends_with(".json") => vec![name],
        None => vec![
            format!("{name}.ts"),
            format!("{name}.js"),
            index("index.ts"),
            index("index.js"),
        ],
    })
}

/// The source of a module.
pub(crate) fn read(folder: &Path, name: &str) -> Result<String, String> {
    if let Some(own) = name.strip_prefix(SDK_PREFIX) {
        let found = SDK.iter().find(|it| it.0 == own);
        return found
            .map(|it| it.1.to_owned())
            .ok_or_else(|| format!("the SDK has no module {own}"));
    }
    let (path, mut bytes) = (folder.join(name), Vec::new());
    let read =
        File::open(&path).and_then(|file| file.take(MAX_FILE_BYTES + 1).read_to_end(&mut bytes));
    if read.map_err(|error| format!("cannot read {}: {error}", path.display()))? as u64
        > MAX_FILE_BYTES
    {
        return Err(format!(
            "{name} has more than {MAX_FILE_BYTES} bytes: import less, or move data into a table"
        ));
    }
    let text = String::from_utf8(bytes)
        .ok()
        .filter(|text| !text.contains('\0'));
    let text =
        text.ok_or_else(|| format!("{name} is not text in UTF-8: save it in that encoding"))?;
    Ok(text
        .strip_prefix('\u{feff}')
        .map_or(text.clone(), str::to_owned))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn import_paths_are_normalized_and_non_relative_ones_refused() {
        let first = |base, specifier| candidates(base, specifier).unwrap().remove(0);
        assert_eq!(first("a.ts", "./lib/../b"), "b.ts");
        assert_eq!(first("lib/a.ts", "../b.js"), "b.ts");
        assert_eq!(first("../a.ts", "../b.ts"), "../../b.ts");
        assert!(
            candidates("lib/a.ts", "..")
                .unwrap()
                .contains(&"index.ts".to_owned())
        );
        for foreign in ["/etc/passwd", "https://example.com/a.ts", ".hidden"] {
            assert!(
                candidates("a.ts", foreign)
                    .unwrap_err()
                    .contains("begins with ./")
            );
        }
    }
}
