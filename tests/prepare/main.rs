//! The step before the tests: builds the state machines that they use, and compiles them to native code.

mod versions;

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::sync::mpsc::{self, Sender};

use anyhow::{Context, Error, Result, ensure};
use clap::Parser;
use rkv_guest_build::{INCREMENTAL, SHARED_FOLDER};
use rkv_guest_tools::{compiled, components, link_compiled, target_folder};
use rkv_wasm::{Engine, MAX_MODULE_BYTES};

/// Modules with tables. They are built together, and incrementally.
const SERVICES: [&str; 8] = [
    "rkv-example-billing",
    "rkv-example-ledger",
    "rkv-example-queue",
    "rkv-example-seats",
    "rkv-post",
    "rkv-seats-0",
    "rkv-seats-2",
    "rkv-seats-3",
];

/// Modules on the plain SDK. They are built one by one, because some use others without the feature `component`.
const PLAIN: [&str; 14] = [
    "rkv-example-inventory",
    "rkv-example-lock",
    "rkv-faulty",
    "rkv-faulty-next",
    "rkv-jobs",
    "rkv-kv",
    "rkv-quota",
    "rkv-quota-memory",
    "rkv-rate-limiter",
    "rkv-rows",
    "rkv-rows-stored",
    "rkv-slips",
    "rkv-wasi",
    "rkv-wasi-stored",
];

/// The component of `seats.ts` is named `seats-ts`.
const SCRIPTS: [&str; 9] = [
    "fsm-guest/examples/billing/billing.ts",
    "fsm-guest/examples/ledger/ledger.ts",
    "fsm-guest/examples/seat-map/seat-map.ts",
    "fsm-guest/examples/seats/seats.ts",
    "tests/guests/wild.ts",
    "tests/tables/typescript/contract.ts",
    "tests/tables/typescript/hazards.ts",
    "tests/tables/typescript/notes.ts",
    "tests/tables/typescript/payments.ts",
];

/// Components that also exist as `next-{name}`, with an empty custom section that gives them another id.
const WITH_NEXT: [&str; 4] = ["store", "rkv-faulty", "rkv-post", "rkv-rows-stored"];

/// Builds and compiles the state machines that tests use
#[derive(Debug, Parser)]
#[command(name = "rkv-prepare")]
struct Flags {
    /// Only this module, beside the bundled store
    #[arg(long)]
    module: Vec<String>,
    /// Also the modules of tests/tables/versions.rs
    #[arg(long)]
    all: bool,
    /// Further components, such as those of hack/guests.sh
    others: Vec<PathBuf>,
}

fn main() -> Result<()> {
    let flags = Flags::parse();
    // A test must not find what an earlier run has built from other sources.
    clear(&components())?;
    clear(&compiled())?;
    let (built, to_compile) = mpsc::channel::<(String, Vec<u8>)>();
    let compiler = std::thread::spawn(move || {
        let mut done = BTreeSet::new();
        to_compile.into_iter().try_for_each(|(name, component)| {
            fs::write(components().join(format!("{name}.wasm")), &component)?;
            // All scripts share the native code of their interpreter.
            let name = if name.ends_with("-ts") {
                "interpreter"
            } else {
                &name
            };
            if done.insert(name.to_owned()) {
                compile(name, &component).with_context(|| format!("cannot compile {name}"))?;
            }
            anyhow::Ok(())
        })
    });
    let result = build(&flags, built);
    compiler.join().expect("no panic").and(result)?;
    // hack/test.sh makes this the cache of `rkvd check`.
    let cache = components().join("cache/rkv/compiled");
    clear(&cache)?;
    link_compiled(&cache);
    Ok(())
}

fn build(flags: &Flags, built: Sender<(String, Vec<u8>)>) -> Result<()> {
    let checkout = Path::new(env!("CARGO_MANIFEST_DIR"))
        .ancestors()
        .nth(2)
        .context("no workspace")?;
    let target = target_folder().join(SHARED_FOLDER);
    let is_wanted =
        |name: &&str| flags.module.is_empty() || flags.module.iter().any(|it| it == name);
    let keep = |name: &str, component: Result<Vec<u8>, String>| {
        let component = component.map_err(Error::msg)?;
        if WITH_NEXT.contains(&name) {
            built.send((
                format!("next-{name}"),
                [&component[..], b"\0\x05\x04next"].concat(),
            ))?;
        }
        if name == "rkv-slips" {
            for mistake in ["unlisted", "misnamed"] {
                let changed = described_as(&component, mistake)?;
                built.send((format!("{mistake}-slips"), changed))?;
            }
        }
        anyhow::Ok(built.send((name.to_owned(), component))?)
    };
    let together = |packages: Vec<&str>, options: &[&str]| {
        let mut cargo =
            rkv_guest_build::cargo(checkout, &["build", "--quiet"], &target).map_err(Error::msg)?;
        cargo.args(options).envs(INCREMENTAL);
        cargo.args(packages.iter().flat_map(|package| ["--package", package]));
        ensure!(
            packages.is_empty() || cargo.status()?.success(),
            "cannot build {packages:?}"
        );
        packages
            .iter()
            .try_for_each(|package| keep(package, rkv_guest_build::component(package, &target)))
    };

    keep("store", Ok(rkv_bundled::KV.to_vec()))?;
    for (name, component) in rkv_bundled::RULES {
        if is_wanted(&name) {
            keep(name, Ok(component.to_vec()))?;
        }
    }
    for script in SCRIPTS {
        let name = script
            .rsplit('/')
            .next()
            .unwrap_or(script)
            .replace('.', "-");
        if is_wanted(&&*name) {
            keep(&name, rkv_packer::pack(&checkout.join(script)))?;
        }
    }
    // With the same features for any choice of services.
    let tables = [
        "--package",
        "rkv-tables",
        "--features",
        "rkv-tables/decimal",
    ];
    together(SERVICES.into_iter().filter(is_wanted).collect(), &tables)?;
    for package in PLAIN.into_iter().filter(is_wanted) {
        keep(package, rkv_guest_build::build(checkout, package, &target))?;
    }
    for file in &flags.others {
        let name = file.file_stem().unwrap_or_default().to_string_lossy();
        keep(
            &name,
            Ok(fs::read(file).with_context(|| file.display().to_string())?),
        )?;
    }
    if flags.all {
        let folder = target_folder().join("versions");
        let names = versions::write(checkout, &folder)?;
        let manifest = format!("--manifest-path={}/Cargo.toml", folder.display());
        together(
            names.iter().map(String::as_str).filter(is_wanted).collect(),
            &[&manifest],
        )?;
    }
    Ok(())
}

/// `tests/guests/slips` with a mistake in its description.
fn described_as(component: &[u8], mistake: &str) -> Result<Vec<u8>> {
    const SWITCH: &[u8] = b"description:complete";
    let mut places = component.windows(SWITCH.len());
    let end = places.position(|it| it == SWITCH).context("no switch")? + SWITCH.len();
    let mut changed = component.to_vec();
    changed[end - mistake.len()..end].copy_from_slice(mistake.as_bytes());
    Ok(changed)
}

/// Links the native code of a component into [`compiled`]. Each name has a cache of its own, which keeps the newest entry.
fn compile(name: &str, component: &[u8]) -> Result<()> {
    let cache = components().join("native").join(name);
    let engine = Engine::new(Some(cache.clone()))?;
    let before = files(&cache)?;
    // A test uploads a core module as it is, and the node wraps it.
    let wrapped =
        rkv_guest_build::is_core_module(component).then(|| rkv_guest_build::wrap(component));
    let wrapped = wrapped.transpose().map_err(Error::msg)?;
    engine.load(wrapped.as_deref().unwrap_or(component), MAX_MODULE_BYTES)?;
    if files(&cache)?.len() > before.len() {
        before.iter().try_for_each(fs::remove_file)?;
    }
    for entry in files(&cache)? {
        symlink(&entry, compiled().join(entry.strip_prefix(&cache)?))?;
    }
    Ok(())
}

fn clear(folder: &Path) -> Result<()> {
    fs::create_dir_all(folder)?;
    Ok(files(folder)?.iter().try_for_each(fs::remove_file)?)
}

/// The entries of a folder, except folders.
fn files(folder: &Path) -> Result<Vec<PathBuf>> {
    let paths = fs::read_dir(folder)?.map(|entry| Ok(entry?.path()));
    let mut paths = paths.collect::<Result<Vec<_>>>()?;
    paths.retain(|path| !path.is_dir());
    Ok(paths)
}
