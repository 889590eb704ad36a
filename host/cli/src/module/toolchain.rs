//! Stored machines in Python, JavaScript and Go: creates their folders, and builds them with the tools of these languages.

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context, bail, ensure};
use ring::digest::{self, SHA256};

use crate::module::{rust, sdk};

/// The name of the machine in the templates, which `new` replaces.
const NAME: &str = "claims";

const TEST: (&str, &str) = (
    "machine.calls",
    include_str!("../../template/stored/machine.calls"),
);

/// The beginning of a custom section named `rkv:source` with 32 bytes.
const SOURCE_SECTION: &[u8] = b"\0\x2b\x0arkv:source";

/// The most files in a folder.
const MAX_FILES: usize = 100_000;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Language {
    Python,
    JavaScript,
    Go,
}

impl Language {
    /// The language of a folder that `new` has created.
    pub(crate) fn of(folder: &Path) -> Option<Self> {
        let has = |name: &str| folder.join(name).exists();
        let all = [Self::Python, Self::JavaScript, Self::Go];
        all.into_iter()
            .find(|language| has(language.main_file()) && has("wit/stored") && !has("Cargo.toml"))
    }

    pub(crate) fn main_file(self) -> &'static str {
        self.template()[0].0
    }

    fn template(self) -> &'static [(&'static str, &'static str)] {
        match self {
            Self::Python => &[
                (
                    "app.py",
                    include_str!("../../template/stored/python/app.py"),
                ),
                (
                    "requirements.txt",
                    include_str!("../../template/stored/python/requirements.txt"),
                ),
            ],
            Self::JavaScript => &[
                ("app.js", include_str!("../../template/stored/js/app.js")),
                (
                    "package.json",
                    include_str!("../../template/stored/js/package.template.json"),
                ),
            ],
            Self::Go => &[
                ("app.go", include_str!("../../template/stored/go/app.go")),
                ("host.go", include_str!("../../template/stored/go/host.go")),
                (
                    "memory.go",
                    include_str!("../../template/stored/go/memory.go"),
                ),
                ("go.mod", include_str!("../../template/stored/go/go.mod")),
            ],
        }
    }

    /// The program, and its arguments before the name of the output.
    fn build_line(self) -> &'static str {
        match self {
            Self::Python => "componentize-py -d wit/stored -w stored componentize app -o",
            Self::JavaScript => "jco componentize app.js --wit wit/stored --world-name stored -o",
            Self::Go => "go build -trimpath -buildvcs=false -buildmode=c-shared -o",
        }
    }

    fn variables(self) -> &'static [(&'static str, &'static str)] {
        match self {
            Self::Go => &[("GOOS", "wasip1"), ("GOARCH", "wasm")],
            Self::Python | Self::JavaScript => &[],
        }
    }

    fn installation(self) -> &'static str {
        match self {
            Self::Python => {
                "run `python3 -m venv .venv && .venv/bin/pip install -r requirements.txt` in the folder"
            }
            Self::JavaScript => "run `npm install` in the folder",
            Self::Go => "install Go 1.24 or newer from https://go.dev/dl",
        }
    }

    /// Creates a folder with a stored machine and its test.
    pub(crate) fn create(self, folder: &Path) -> anyhow::Result<()> {
        let name = rust::name_of_new(folder)?;
        sdk::write_interfaces(&folder.join("wit"))
            .with_context(|| format!("cannot make {}", folder.display()))?;
        for (file, text) in self.template().iter().chain([&TEST]) {
            fs::write(
                folder.join(file),
                text.replace(&format!("\"{NAME}\""), &format!("{name:?}")),
            )?;
        }
        let variables: String = self
            .variables()
            .iter()
            .map(|(name, value)| format!("{name}={value} "))
            .collect();
        let readme = format!(
            "# {name}\n\nA stored machine for rkv. To get its build tool, {}.\n\n```sh\nrkv module test .\nrkv machine ship {name} .\n```\n\n\
             Both commands build it like this:\n\n```sh\n{variables}{} {name}.wasm\n```\n",
            self.installation(),
            self.build_line()
        );
        fs::write(folder.join("README.md"), readme)?;
        Ok(fs::write(
            folder.join(".gitignore"),
            "*.wasm\n!wit/**/*.wasm\n.venv\n__pycache__\nnode_modules\n",
        )?)
    }

    /// The hash of a folder's sources, if the tool builds other bytes each time. Go's builds are reproducible.
    pub(crate) fn source_hash(self, folder: &Path) -> anyhow::Result<Option<Vec<u8>>> {
        if self == Self::Go {
            return Ok(None);
        }
        let mut hash = digest::Context::new(&SHA256);
        for path in sources(folder).with_context(|| format!("cannot read {}", folder.display()))? {
            let content = fs::read(folder.join(&path))
                .with_context(|| format!("cannot read {}", path.display()))?;
            hash.update(digest::digest(&SHA256, path.as_os_str().as_encoded_bytes()).as_ref());
            hash.update(digest::digest(&SHA256, &content).as_ref());
        }
        Ok(Some(hash.finish().as_ref().to_vec()))
    }

    /// Returns the path of the module. With `reuses`, an earlier build of the same sources counts, so that the module keeps its id.
    pub(crate) fn build(self, folder: &Path, reuses: bool) -> anyhow::Result<PathBuf> {
        let place = fs::canonicalize(folder)?;
        let file_name = format!("{}.wasm", place.file_name().unwrap_or_default().display());
        let path = folder.join(&file_name);
        let section = self
            .source_hash(folder)?
            .map(|hash| [SOURCE_SECTION, &hash].concat());
        if reuses
            && section
                .as_ref()
                .is_some_and(|section| fs::read(&path).is_ok_and(|built| built.ends_with(section)))
        {
            return Ok(path);
        }
        // Go would find its build id in the wrapped module, and leave the file as it is.
        if path.exists() {
            fs::remove_file(&path).with_context(|| format!("cannot replace {}", path.display()))?;
        }
        let mut words = self.build_line().split(' ');
        let tool = words.next().unwrap_or_default();
        let own = [".venv/bin", "node_modules/.bin"].map(|bin| place.join(bin).join(tool));
        let mut command = Command::new(
            own.into_iter()
                .find(|path| path.exists())
                .unwrap_or_else(|| tool.into()),
        );
        command
            .args(words)
            .arg(format!("./{file_name}"))
            .envs(self.variables().iter().copied())
            .current_dir(folder)
            .stdin(Stdio::null());
        let built = match command.output() {
            Err(error) if error.kind() == io::ErrorKind::NotFound => bail!(
                "building {} needs {tool}: {}",
                folder.display(),
                self.installation()
            ),
            built => built.with_context(|| format!("cannot run {tool}"))?,
        };
        if !built.status.success() {
            // Print the tool's messages here, because errors are escaped into a single line.
            eprintln!(
                "{}",
                String::from_utf8_lossy(&[built.stdout, built.stderr].concat()).trim_end()
            );
            bail!(
                "{tool} cannot build {}. If the tool is too old, {}",
                folder.display(),
                self.installation()
            );
        }
        match section {
            Some(section) => File::options()
                .append(true)
                .open(&path)?
                .write_all(&section)?,
            None => fs::write(
                &path,
                rkv_guest_build::wrap(&fs::read(&path)?).map_err(anyhow::Error::msg)?,
            )?,
        }
        Ok(path)
    }
}

/// The files that a build may read, sorted and relative to the folder. Installed packages count only through the files that list them.
fn sources(top: &Path) -> anyhow::Result<Vec<PathBuf>> {
    let (mut folders, mut files, mut seen) = (vec![PathBuf::new()], Vec::new(), 0);
    while let Some(folder) = folders.pop() {
        for entry in fs::read_dir(top.join(&folder))? {
            let (name, path) =
                entry.map(|entry| (entry.file_name(), folder.join(entry.file_name())))?;
            let name = name.to_string_lossy();
            let is_left_out = name.starts_with('.')
                || ["node_modules", "__pycache__"].contains(&&*name)
                || [".wasm", ".calls", ".md", ".ndjson"]
                    .iter()
                    .any(|end| name.ends_with(end))
                || top.join(&path).join("pyvenv.cfg").exists();
            seen += 1;
            ensure!(seen <= MAX_FILES, "it has more than {MAX_FILES} files");
            if is_left_out {
                continue;
            }
            if top.join(&path).is_dir() {
                folders.push(path);
            } else if top.join(&path).is_file() {
                files.push(path);
            }
        }
    }
    files.sort();
    Ok(files)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_changes_to_source_files_trigger_a_rebuild() {
        let outer = tempfile::tempdir().unwrap();
        for (name, language) in [("py", Language::Python), ("js", Language::JavaScript)] {
            let folder = outer.path().join(name);
            language.create(&folder).unwrap();
            assert_eq!(Language::of(&folder), Some(language));
            let first = language.source_hash(&folder).unwrap().unwrap();
            let built = [b"earlier build", SOURCE_SECTION, &first].concat();
            fs::write(folder.join(format!("{name}.wasm")), &built).unwrap();
            for other in ["more.calls", "wrong.ndjson", ".notes"] {
                fs::write(folder.join(other), "text").unwrap();
            }
            assert_eq!(
                fs::read(language.build(&folder, true).unwrap()).unwrap(),
                built
            );
            fs::write(folder.join("wit/prices.csv"), "1").unwrap();
            assert_ne!(language.source_hash(&folder).unwrap(), Some(first));
        }
    }
}
