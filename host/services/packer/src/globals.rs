//! The globals that a script uses. The SDK adds some of them on demand, and a service lacks many others.

use std::collections::BTreeSet;

use rkv_script::SDK_PREFIX;

use crate::scan::{Global, NEW_FUNCTION, Use};

/// The modules of the SDK that only some scripts need, each with the words that call for it.
const ON_DEMAND: [(&str, &[&str]); 2] = [
    ("url.ts", &["URL"]),
    ("web.ts", &["structuredClone", "atob", "btoa", "crypto"]),
];

const NETWORK: [&str; 4] = ["fetch", "XMLHttpRequest", "WebSocket", "EventSource"];
const NODE: [&str; 4] = ["process", "Buffer", "__dirname", "__filename"];

/// The imports that give a module its globals. A search for words also finds `globalThis["URL"]`.
pub(crate) fn imports_for(javascript: &str) -> String {
    let needed = ON_DEMAND
        .iter()
        .filter(|it| it.1.iter().any(|word| javascript.contains(word)));
    needed
        .map(|it| format!("\n;import \"{SDK_PREFIX}{}\";", it.0))
        .collect()
}

/// A global that throws where it is used, if the engine lacks it.
#[derive(Debug)]
pub(crate) struct Assumed {
    /// A place in a file of the author, or a package.
    pub(crate) user: String,
    pub(crate) name: String,
}

impl Assumed {
    pub(crate) fn warning(&self) -> String {
        let Self { user, name } = self;
        let advice = match name.as_str() {
            "Intl" => "time zones and locales belong in the client",
            NEW_FUNCTION => "avoid code that is generated at run time",
            "setTimeout" | "setInterval" | "clearTimeout" | "clearInterval" => {
                "use a timer or a schedule"
            }
            name if NETWORK.contains(&name) => "send a message to an outbox",
            _ => "avoid that code, or define the name",
        };
        format!(
            "{user} uses `{name}`, which a service lacks, so that code throws or gives other results: {advice}"
        )
    }
}

/// The first use of each global that the code of one file or package never tests for. Packages that test for `Intl` go on to need it.
pub(crate) fn assumed<'a>(all: &[&'a Global]) -> Vec<&'a Global> {
    let tested = all
        .iter()
        .filter(|global| global.usage != Use::Plain && global.name != "Intl");
    let mut seen: BTreeSet<&str> = tested.map(|global| global.name.as_str()).collect();
    all.iter()
        .copied()
        .filter(|global| seen.insert(&global.name))
        .collect()
}

/// What a package with these globals cannot do without. A client for the network tests for each way, and then fails.
pub(crate) fn need(all: &[&Global]) -> Option<String> {
    let network = all.iter().find(|it| NETWORK.contains(&it.name.as_str()));
    let node = || {
        assumed(all)
            .into_iter()
            .find(|global| NODE.contains(&global.name.as_str()))
    };
    let network = network.map(|global| format!("the network (`{}`)", global.name));
    network.or_else(|| Some(format!("Node (`{}`)", node()?.name)))
}
