//! All routes, for tests that apply to each of them.

use reqwest::Method;

/// One `METHOD /path` in each line. A unit test of the daemon compares this list with its router.
const ROUTES: &str = include_str!("routes.txt");

/// All routes, with a value for each path parameter.
pub(crate) fn all() -> impl Iterator<Item = (Method, String)> {
    ROUTES.lines().map(|line| {
        let (method, path) = line.split_once(' ').expect("a method and a path");
        let path = path.replace("{key}", "routes").replace("{id}", "77");
        let path = path.replace("{name}", "nobody").replace("{role}", "none");
        let path = path.replace("{right}", "call").replace("{machine}", "main");
        let path = path.replace("{file}", "main.js");
        (method.parse().expect("a method"), path)
    })
}

/// The paths of [`all`], as the router has them.
pub(crate) fn templates() -> impl Iterator<Item = &'static str> {
    ROUTES
        .lines()
        .filter_map(|line| Some(line.split_once(' ')?.1))
}
