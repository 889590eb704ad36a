//! Arguments of `rkv module`.

use std::path::PathBuf;

use clap::Subcommand;

#[derive(Debug, Subcommand)]
pub(crate) enum Module {
    /// Create a folder with the source of a small service
    New {
        /// The folder to create. Its name becomes the name of the package
        folder: PathBuf,
        /// Git URL or path of rkv's SDK [default: a copy in the new folder]
        #[arg(long, value_name = "SDK")]
        sdk: Option<String>,
        /// Create a memory machine instead of a service with tables
        #[arg(long)]
        memory: bool,
        /// Write the service in TypeScript instead of Rust
        #[arg(long, conflicts_with_all = ["sdk", "memory"])]
        ts: bool,
        /// Create a rule on keys in Rust, for `rkv rule add`
        #[arg(long, conflicts_with_all = ["memory", "ts", "store"])]
        rule: bool,
        /// Create a copy of the bundled key-value store that you can change, for the machine `main`
        #[arg(long, conflicts_with_all = ["memory", "ts"])]
        store: bool,
        /// Create a stored machine in Python, for componentize-py
        #[arg(long, conflicts_with_all = ["sdk", "memory", "ts", "rule", "store", "js", "go"])]
        python: bool,
        /// Create a stored machine in JavaScript, for jco
        #[arg(long, conflicts_with_all = ["sdk", "memory", "ts", "rule", "store", "go"])]
        js: bool,
        /// Create a stored machine in Go
        #[arg(long, conflicts_with_all = ["sdk", "memory", "ts", "rule", "store"])]
        go: bool,
    },
    /// Build a script or a folder, and print the path of the component
    Build {
        /// A .ts or .js file, or a folder of `rkv module new`
        #[arg(default_value = ".")]
        folder: PathBuf,
    },
    /// Check that a module is valid and deterministic
    ///
    /// Runs `rkvd fsm check`, whose help explains the options. Exits with 1 if the check finds a problem.
    Check {
        /// A .ts or .js file, a folder to build, a component or a core module. `-` is standard input
        #[arg(default_value = ".")]
        source: PathBuf,
        /// Options for `rkvd fsm check`, such as --entries FILE
        #[arg(value_name = "CHECK_OPTIONS", last = true)]
        options: Vec<String>,
    },
    /// Run a module on a temporary node, and reload it whenever a file is saved
    ///
    /// A service runs beside the store, in a machine named after the module. Any other module runs in the machine
    /// `main`. Prints the module's log messages and events. The node and its state are deleted on exit.
    Dev {
        /// A .ts or .js file, a folder to build, a component or a core module
        #[arg(default_value = ".")]
        source: PathBuf,
    },
    /// Upload a module to all nodes, and print its id
    Upload {
        /// A .ts or .js file, a folder to build, a component or a core module. `-` is standard input
        source: PathBuf,
    },
    /// List the uploaded modules
    Ls,
    /// Run the tests of a module, without a node
    ///
    /// Runs the files whose names end in .calls, .test.ts or .test.js, and `cargo test` in a folder with Cargo.toml. A file of calls has
    /// lines such as `call MESSAGE`, `query MESSAGE`, `answer TEXT`, `refused CODE` and `wait 1h`, or for a rule `put KEY VALUE`. It
    /// needs rkvd on this machine. Exits with 1 if a test fails.
    Test {
        /// A folder, a test file, a script that has a test file beside it, or any module
        #[arg(default_value = ".")]
        source: PathBuf,
        /// Run only these files of calls
        #[arg(value_name = "CALLS")]
        files: Vec<PathBuf>,
    },
    /// Write the interfaces of modules into a folder, for the tools of any language
    ///
    /// FOLDER has the world `fsm` of memory machines, and FOLDER/stored the worlds `stored`, `portable` and `rule`. FOLDER/kv.proto
    /// has the messages of the store. Replaces these files if they exist.
    Wit {
        /// The folder to write, usually `wit`
        folder: PathBuf,
    },
    /// Remove a module from the cluster
    ///
    /// Refused while the module is active in a machine, or a rollback needs it.
    Rm {
        /// The id of the module, or at least its first 6 digits
        #[arg(value_name = "ID")]
        module: String,
    },
}
