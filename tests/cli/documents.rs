//! What the documentation shows, as it is written there.

mod http;
mod links;
mod own_module;
mod rules;

use rkv_tests::SteadyCluster;

use super::*;

const README: &str = include_str!("../../README.md");

/// The ports of `hack/startup.sh`.
const PORTS: [&str; 3] = ["127.0.0.1:10002", "127.0.0.1:10004", "127.0.0.1:10006"];

/// Separates the outputs of two commands.
const NEXT: &str = "<next command>";

/// The commands of a page, with what they print.
pub(crate) fn transcript(page: &str) -> Vec<(&str, String)> {
    let mut commands: Vec<(&str, String)> = Vec::new();
    let blocks = page.split("```").skip(1).step_by(2);
    for line in blocks
        .filter(|rest| rest.starts_with('\n'))
        .flat_map(str::lines)
    {
        if let Some(command) = line.strip_prefix("$ ") {
            commands.push((command, String::new()));
        } else if let Some((_, output)) = commands.last_mut() {
            *output += line;
            output.push('\n');
        }
    }
    commands
}

/// The part of a page below a heading of the second level, up to the next such heading.
pub(crate) fn section<'a>(page: &'a str, title: &str) -> &'a str {
    let mut sections = page.split("\n## ");
    sections
        .find(|section| section.lines().next() == Some(title))
        .expect("a section")
}

/// The first block of a page in this language.
pub(crate) fn code<'a>(page: &'a str, language: &str) -> &'a str {
    let mut blocks = page.split("```");
    blocks
        .find_map(|block| block.strip_prefix(language))
        .expect("a block")
}

/// Whether the page shows this output. `...` stands for any text.
fn shows(page: &str, output: &str) -> bool {
    let Some((first, rest)) = page.split_once("...") else {
        return page == output;
    };
    output.strip_prefix(first).is_some_and(|output| {
        (0..=output.len()).any(|skipped| output.get(skipped..).is_some_and(|end| shows(rest, end)))
    })
}

#[tokio::test]
async fn each_line_of_the_readme_works_in_a_new_shell() {
    // The test of the tour builds this module.
    let readme = README.replace(
        "$(./hack/rkv module build fsm-guest/examples/quota)",
        "quota.wasm",
    );
    follow(&[&readme], 14).await;
}

#[tokio::test]
#[ignore = "needs a minute to compile"]
async fn the_tour_commands_work_after_the_readme_commands() {
    let readme = README.replace("$(./hack/rkv ", "$(target/debug/rkv ");
    follow(&[&readme, include_str!("../../docs/start/tour.md")], 20).await;
}

/// Runs the commands of `pages` in one shell. There must be at least `least` of them.
async fn follow(pages: &[&str], least: usize) {
    // Node 1 leads, as after `hack/startup.sh`.
    let steady = SteadyCluster::start().await;
    let nodes = addresses(steady.cluster());
    let places = || PORTS.iter().zip(nodes.iter().map(ToString::to_string));
    let checkout = TempDir::new().expect("a folder");
    let place = |name| checkout.path().join(name);
    fs::create_dir(place("target")).expect("a folder");
    symlink(rkvd().parent().expect("a folder"), place("target/debug")).expect("a link");
    let guests = concat!(env!("CARGO_MANIFEST_DIR"), "/../fsm-guest");
    symlink(guests, place("fsm-guest")).expect("a link");

    fs::write(place("quota.wasm"), guest("rkv-quota")).expect("writes");

    let mut commands: Vec<_> = pages.iter().flat_map(|page| transcript(page)).collect();
    commands.retain(|(command, _)| !command.starts_with("./hack/"));
    assert!(commands.len() >= least, "{commands:?}");
    let script = places().fold(script_of(&commands), |text, (port, node)| {
        text.replace(port, &node)
    });
    let mut shell = Command::new("bash");
    shell
        .args(["-e", "-c", &script])
        .current_dir(checkout.path())
        .env("RKV_ENDPOINTS", nodes[0].to_string());
    let printed = run_program(shell).await;
    let printed = places().fold(printed, |text, (port, node)| text.replace(&node, port));
    assert_shown(&commands, &printed);
}

/// One script that prints [`NEXT`] between the commands of a transcript.
pub(crate) fn script_of(commands: &[(&str, String)]) -> String {
    let lines: Vec<&str> = commands.iter().map(|(command, _)| *command).collect();
    lines.join(&format!("\necho '{NEXT}'\n"))
}

/// Compares the output of [`script_of`] with the transcript.
pub(crate) fn assert_shown(commands: &[(&str, String)], printed: &str) {
    assert_eq!(printed.split(NEXT).count(), commands.len(), "{printed}");
    for ((command, shown), printed) in commands.iter().zip(printed.split(NEXT)) {
        let (shown, printed) = (shown.trim(), printed.trim());
        assert!(
            shows(shown, printed),
            "$ {command}\n{printed}\nthe page has\n{shown}"
        );
    }
}

/// They are also the documentation of the library.
#[tokio::test]
async fn the_client_library_examples_run_and_print_the_expected_output() {
    let cluster = Cluster::start(1).await;
    let nodes = addresses(&cluster);
    let folder = TempDir::new().expect("a folder");
    let run_example = async |name: &str| {
        let mut example = Command::new(rkvd().with_file_name("examples").join(name));
        example
            .arg("ledger.wasm")
            .env("RKV_ENDPOINTS", nodes[0].to_string())
            .current_dir(folder.path());
        run_program(example).await
    };
    let printed = run_example("keys").await;
    assert_eq!(printed, "nobody else has written: true\n1\ndebug\n");
    assert!(run_example("lock").await.ends_with("\ndone\n"));
    let file = folder.path().join("ledger.wasm");
    fs::write(&file, guest("rkv-example-ledger")).expect("writes");
    let file = file.to_str().expect("a path");
    let printed = run_example("machines").await;
    assert_eq!(printed, "alice has 0\nmain: kv\naccounts: ledger\n");
    said(&nodes, &["machine", "ship", "main", file, "--reset"], 0).await;
    let printed = run_example("machine").await;
    assert!(printed.starts_with("the first start"), "{printed}");
    let mails = printed
        .lines()
        .filter(|line| line.starts_with("send a mail"));
    assert_eq!(mails.count(), 2, "{printed}");
    assert!(fs::read_to_string(folder.path().join("mails.position")).is_ok());
}

#[test]
fn the_readme_and_the_manual_contain_the_current_source_of_the_seats_example() {
    let script = include_str!("../../fsm-guest/examples/seats/seats.ts");
    let example = include_str!("../../fsm-guest/examples/seats/src/lib.rs");
    assert!(script.lines().count() <= 40 && example.lines().count() <= 40);
    assert!(README.contains(script));
    assert!(
        include_str!("../../docs/services/tables.md")
            .contains(&example.replace("#[rustfmt::skip]\n", ""))
    );
}

/// Runs the commands of a tutorial from its section "Ship it" on, in a folder that has the new service.
async fn follow_tutorial(page: &str, folder: &std::path::Path) {
    let cluster = Cluster::start(1).await;
    let nodes = addresses(&cluster);
    let (_, shipping) = page.split_once("## Ship it").expect("a section");
    for (command, shown) in transcript(shipping) {
        let command = command.replace(PORTS[0], &nodes[0].to_string());
        let printed = run_program(shell(&nodes, &command, folder)).await;
        // Ids and times differ.
        let plain = |text: &str| text.trim().replace(|c: char| c.is_ascii_digit(), "");
        if shown.contains(" is active") {
            assert!(printed.ends_with(" is active\n"), "$ {command}\n{printed}")
        } else {
            assert_eq!(plain(&printed), plain(&shown), "$ {command}")
        }
    }
}

#[tokio::test]
#[ignore = "needs a minute to compile"]
async fn the_typescript_tutorial_works_from_an_empty_folder_to_an_upgrade_and_rollback() {
    let folder = TempDir::new().expect("a folder");
    run_program(shell(&[], "rkv module new --ts todo", folder.path())).await;
    follow_tutorial(
        include_str!("../../docs/services/tutorial.md"),
        folder.path(),
    )
    .await;
}

#[tokio::test]
#[ignore = "needs a minute to compile"]
async fn the_rust_tutorial_works_and_its_project_passes_its_test() {
    let place = place_with_build_cache("todo");
    let new = "rkv module new todo && ln -s ../target todo/target";
    run_program(shell(&[], new, &place)).await;
    follow_tutorial(include_str!("../../docs/services/tutorial-rust.md"), &place).await;
    let test = "CARGO_TARGET_DIR=target rkv module test todo";
    let tested = run_program(shell(&[], test, &place)).await;
    assert_contains!(tested, "1 passed");
}
