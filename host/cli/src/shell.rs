//! The interactive shell, which `rkv` starts on a terminal if no command is given.

use std::fs;
use std::time::Duration;

use anyhow::bail;
use rkv_client::{Client, Error};
use rustyline::completion::Completer;
use rustyline::error::ReadlineError;
use rustyline::highlight::Highlighter;
use rustyline::hint::Hinter;
use rustyline::history::DefaultHistory;
use rustyline::validate::Validator;
use rustyline::{CompletionType, Config, Editor, Helper};
use tokio::runtime::Runtime;

use crate::Outcome;
use crate::args::{Args, Command, Connect};
use crate::common::connection::Connection;
use crate::common::output::Output;
use crate::common::{context, password};

/// Timeout for fetching completions from the cluster.
const COMPLETION_TIMEOUT: Duration = Duration::from_secs(1);

/// The maximum number of keys offered as completions.
const MAX_KEYS: usize = 100;

/// Commands whose first argument is a key.
const WITH_KEYS: [&str; 9] = [
    "get", "put", "del", "ls", "incr", "watch", "lock", "elect", "export",
];

/// The kind of completions to fetch from the cluster.
#[derive(Debug, PartialEq, Eq)]
enum Known {
    Keys,
    Machines,
}

pub(crate) fn run(runtime: &Runtime, args: &Args) -> anyhow::Result<()> {
    let mut flags = args.connect.clone();
    // Prompt for the password once, not for each line.
    if let Some(name) = flags.identity.as_mut().filter(|user| !user.contains(':')) {
        *name = format!("{name}:{}", password::present(name)?);
    }
    let connection = Connection::of(&flags)?;
    let client = connection
        .client()?
        .with_timeout(COMPLETION_TIMEOUT)
        .single_round();
    let nodes = connection.nodes;
    let config = Config::builder()
        .history_ignore_space(true)
        .completion_type(CompletionType::List)
        .build();
    let mut editor = Editor::<Words<'_>, DefaultHistory>::with_config(config)?;
    editor.set_helper(Some(Words { runtime, client }));
    let folder = context::folder("XDG_STATE_HOME", ".local/state")?;
    fs::create_dir_all(&folder)?;
    let history = folder.join("history");
    if history.exists() {
        editor.load_history(&history)?;
    }
    eprintln!("{nodes}: `help` lists the commands, Ctrl-D ends.");
    loop {
        match editor.readline("rkv> ") {
            Ok(line) if ["exit", "quit"].contains(&line.trim()) => break,
            Ok(line) => {
                editor.add_history_entry(&line)?;
                if let Err(error) = execute(runtime, &flags, &line) {
                    Output { json: false }.error(&error);
                }
            }
            // Ctrl-C drops the line.
            Err(ReadlineError::Interrupted) => {}
            Err(ReadlineError::Eof) => break,
            Err(error) => return Err(error.into()),
        }
    }
    // The history contains values, so the file is readable only by its owner. Lines that begin with a space are not
    // saved.
    Ok(editor.save_history(&history)?)
}

/// Runs a line. Ctrl-C ends the command, not the shell.
fn execute(runtime: &Runtime, shell: &Connect, line: &str) -> anyhow::Result<()> {
    let Some(words) = shlex::split(line) else {
        bail!("the line was not run, because a quote is not closed");
    };
    if words.is_empty() {
        return Ok(());
    }
    let mut args = match Args::of(std::iter::once("rkv".to_owned()).chain(words)) {
        Ok(args) => args,
        Err(error) => return Ok(error.print()?),
    };
    // `context add` would save the inherited flags.
    if !matches!(args.command, Some(Command::Context(_))) {
        args.connect = inherit(args.connect, shell.clone());
    }
    let output = args.output();
    let done = runtime.block_on(async {
        tokio::select! {
            done = crate::run(args, output) => done,
            _ = tokio::signal::ctrl_c() => Ok(Outcome::Done),
        }
    });
    // The command has printed its outcome already, and the shell has no use for an exit code.
    done.map(drop)
}

/// Fills in the shell's connection flags, unless the line names another cluster.
fn inherit(line: Connect, shell: Connect) -> Connect {
    if line.endpoints.is_some() || line.context.is_some() {
        return line;
    }
    Connect {
        cacert: line.cacert.or(shell.cacert),
        tls_cert: line.tls_cert.or(shell.tls_cert),
        tls_key: line.tls_key.or(shell.tls_key),
        identity: line.identity.or(shell.identity),
        timeout: line.timeout.or(shell.timeout),
        ..shell
    }
}

/// Completes commands, flags, keys and the names of state machines.
struct Words<'a> {
    runtime: &'a Runtime,
    client: Client,
}

impl Words<'_> {
    async fn keys(&self, prefix: &str) -> Result<Vec<String>, Error> {
        let mut listing = self.client.listing(prefix).await?;
        let mut keys = Vec::new();
        while let Some(kv) = listing.next().await? {
            let key = String::from_utf8(kv.key).unwrap_or_default();
            // Skip keys that would need quotes.
            if shlex::try_quote(&key).is_ok_and(|quoted| quoted == key) {
                keys.push(key);
            }
            if keys.len() == MAX_KEYS {
                break;
            }
        }
        Ok(keys)
    }

    async fn machines(&self, prefix: &str) -> Result<Vec<String>, Error> {
        let machines = self.client.machines().await?.into_iter();
        let names = machines.map(|machine| machine.machine);
        Ok(names.filter(|name| name.starts_with(prefix)).collect())
    }
}

/// The kind of name that can follow the words in `before`.
fn known(before: &str) -> Option<Known> {
    let words: Vec<&str> = before.split_whitespace().collect();
    match words[..] {
        ["machine", "add" | "ls" | "help"] => None,
        [.., "--machine"] | ["machine", _] => Some(Known::Machines),
        [command] if WITH_KEYS.contains(&command) => Some(Known::Keys),
        _ => None,
    }
}

/// The commands and flags that can follow `before` and begin with `word`.
fn names(before: &str, word: &str) -> Vec<String> {
    let mut command = Args::definition();
    command.build();
    let mut place = &command;
    for part in before.split_whitespace() {
        place = place.find_subcommand(part).unwrap_or(place);
    }
    let commands = place
        .get_subcommands()
        .filter(|command| !command.is_hide_set());
    let commands = commands.map(|command| command.get_name().to_owned());
    let flags = place
        .get_arguments()
        .filter_map(|argument| argument.get_long());
    let flags = flags
        .filter(|_| word.starts_with('-'))
        .map(|name| format!("--{name}"));
    let all = commands.chain(flags);
    all.filter(|name| name.starts_with(word)).collect()
}

impl Completer for Words<'_> {
    type Candidate = String;

    fn complete(
        &self,
        line: &str,
        position: usize,
        _: &rustyline::Context<'_>,
    ) -> rustyline::Result<(usize, Vec<String>)> {
        let line = &line[..position];
        let start = line.rfind(' ').map_or(0, |blank| blank + 1);
        let (before, word) = line.split_at(start);
        let mut found = names(before, word);
        if let Some(known) = known(before) {
            let ask = async {
                match known {
                    Known::Keys => self.keys(word).await,
                    Known::Machines => self.machines(word).await,
                }
            };
            // On an error or a timeout, offer nothing.
            let offered = self
                .runtime
                .block_on(async { tokio::time::timeout(COMPLETION_TIMEOUT, ask).await });
            found.extend(offered.into_iter().flatten().flatten());
        }
        Ok((start, found))
    }
}

impl Helper for Words<'_> {}
impl Highlighter for Words<'_> {}
impl Validator for Words<'_> {}
impl Hinter for Words<'_> {
    type Hint = String;
}

#[cfg(test)]
mod tests {
    use super::{Known, known, names};

    #[test]
    fn commands_and_flags_are_completed() {
        assert_eq!(names("", "ge"), ["get"]);
        assert_eq!(names("machine ", "rol"), ["rollback"]);
        assert_eq!(names("", "ma"), ["machine"]);
        assert_eq!(names("put a ", "--if-a"), ["--if-absent"]);
        assert!(names("", "").iter().all(|name| !name.starts_with('-')));
        assert!(names("", "nonsense").is_empty());
    }

    #[test]
    fn key_and_machine_name_arguments_are_completed_from_the_cluster() {
        assert_eq!(known("get "), Some(Known::Keys));
        assert_eq!(known("put a "), None);
        for before in [
            "machine rm ",
            "machine ship ",
            "role grant app call --machine ",
        ] {
            assert_eq!(known(before), Some(Known::Machines), "{before}");
        }
        assert_eq!(known("machine add "), None);
        assert_eq!(known(""), None);
    }
}
