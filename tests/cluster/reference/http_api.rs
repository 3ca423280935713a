//! Checks the routes in `http-api.md` against the router, and the fields against a node.

use std::collections::BTreeSet;

use anyhow::{Context as _, Result};
use harness::{Node, admin};

use super::page::{Page, code_in};

/// The routes that exist only under fault injection.
const TESTING: &str = "/api/testing/";

pub(super) fn check(node: &Node) -> Result<()> {
    let mut page = Page::read("http-api.md")?;
    let rows = page.rows("route");
    let requests: Vec<_> = rows.iter().map(|row| row.cell(0)).collect();
    let listed = requests.iter().filter_map(|it| it.split('?').next()).map(str::to_owned);
    let routes = routes()?;
    page.compare("route", &listed.collect(), &routes);

    let requests = requests.iter().filter(|request| routes.contains(**request));
    let paths = requests.filter_map(|request| request.strip_prefix("GET /api/"));
    for path in paths.filter(|path| !path.contains('{')) {
        let response = admin::api(node.address(), path)?;
        let fields = response.as_object().with_context(|| format!("/api/{path} is no object"))?;
        for (name, value) in fields {
            // `system-views.md` has the columns of a view.
            let is_of_view = name == "rows" && fields.contains_key("columns");
            let first_entry = value.get(0).and_then(|it| it.as_object()).filter(|_| !is_of_view);
            for name in first_entry.into_iter().flat_map(|entry| entry.keys()).chain([name]) {
                if !page.mentions(name) {
                    page.report(format!("missing field of /api/{path}: {name}"));
                }
            }
        }
    }
    page.finish()
}

/// Returns the method and the path of each route. axum cannot list them, so this reads the calls
/// `.route("/path", get(…).post(…))` in the code.
pub(crate) fn routes() -> Result<BTreeSet<String>> {
    let mut routes = BTreeSet::new();
    for call in code_in("server/src/admin")?.split(".route(").skip(1) {
        let literal = call.trim_start().strip_prefix('"').and_then(|it| it.split_once('"'));
        let (path, rest) = literal.context("the path of a route must be a string literal")?;
        let mut depth = 1;
        let handlers = rest.split(|character| {
            depth += i32::from(character == '(') - i32::from(character == ')');
            depth == 0
        });
        let handlers: String = handlers.take(1).collect();
        for method in ["get", "post", "put", "delete"] {
            if handlers.contains(&format!("{method}(")) && !path.starts_with(TESTING) {
                routes.insert(format!("{} {path}", method.to_uppercase()));
            }
        }
    }
    Ok(routes)
}
