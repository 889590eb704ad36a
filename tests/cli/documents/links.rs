//! Every relative link in the repository's Markdown files leads to an existing file and heading.

use std::fs;
use std::path::{Path, PathBuf};

/// Folders with generated or downloaded files.
const SKIPPED: [&str; 3] = ["target", "node_modules", "rkv-data"];

fn collect_pages(folder: &Path, pages: &mut Vec<PathBuf>) {
    for entry in fs::read_dir(folder).expect("a folder") {
        let entry = entry.expect("an entry");
        let name = entry.file_name().to_string_lossy().into_owned();
        if name.starts_with('.') || SKIPPED.contains(&name.as_str()) {
            continue;
        }
        if entry.file_type().expect("a file type").is_dir() {
            collect_pages(&entry.path(), pages);
        } else if name.ends_with(".md") {
            pages.push(entry.path());
        }
    }
}

/// The text of a page without its code blocks.
fn prose(page: &Path) -> String {
    let text = fs::read_to_string(page).expect("a page");
    text.split("```").step_by(2).collect()
}

/// The targets of all links and images, except URLs.
fn relative_targets(prose: &str) -> Vec<String> {
    let without_code: String = prose.split('`').step_by(2).collect();
    let targets = without_code.split("](").skip(1);
    targets
        .filter_map(|rest| rest.split_once(')'))
        .map(|(target, _)| target.to_owned())
        .filter(|target| !target.contains("://"))
        .collect()
}

/// The anchor that GitHub gives a heading.
fn anchor(heading: &str) -> String {
    let title = heading.trim_start_matches('#').trim().to_lowercase();
    let is_kept = |c: &char| c.is_alphanumeric() || matches!(c, '-' | '_');
    title.replace(' ', "-").chars().filter(is_kept).collect()
}

fn resolves(page: &Path, target: &str) -> bool {
    let (file, wanted) = target.split_once('#').unwrap_or((target, ""));
    let file = match file {
        "" => page.to_owned(),
        _ => page.parent().expect("a folder").join(file),
    };
    if wanted.is_empty() {
        return file.exists();
    }
    let is_wanted = |line: &str| line.starts_with('#') && anchor(line) == wanted;
    file.is_file() && prose(&file).lines().any(is_wanted)
}

#[test]
fn every_relative_link_resolves() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    let mut pages = Vec::new();
    collect_pages(&root, &mut pages);
    let (mut checked, mut broken) = (0, Vec::new());
    for page in &pages {
        for target in relative_targets(&prose(page)) {
            checked += 1;
            if !resolves(page, &target) {
                broken.push(format!("{}: {target}", page.display()));
            }
        }
    }
    assert!(broken.is_empty(), "{}", broken.join("\n"));
    assert!(checked > 300, "only {checked} links were found");
}

/// The site takes its table of contents from the index.
#[test]
fn the_index_lists_each_page_of_the_manual_once() {
    let manual = Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs");
    let index = manual.join("README.md");
    let mut pages = Vec::new();
    collect_pages(&manual, &mut pages);
    pages.retain(|page| *page != index);
    let text = prose(&index);
    let items = text
        .lines()
        .filter(|line| line.trim_start().starts_with("- "));
    let mut listed: Vec<PathBuf> = items
        .filter_map(|item| Some(manual.join(relative_targets(item).first()?)))
        .collect();
    pages.sort();
    listed.sort();
    assert_eq!(listed, pages);
}
