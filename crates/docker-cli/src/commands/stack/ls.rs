//! `docker stack ls`

use crate::command::{Arity, Command};
use crate::compose::STACK;
use crate::context::Context;
use crate::error::{CliError, Result};
use crate::formatter::{list, natural_order};
use crate::spec::json::text;
use docker_api::Filters;
use docker_api::query::ListServices;
use serde_json::{Value, json};
use std::collections::BTreeMap;

const LIST: list::Kind = list::Kind {
    headers: &[("Name", "NAME"), ("Services", "SERVICES")],
    table: "{{.Name}}\t{{.Services}}",
    type_name: "*stack.stackContext",
    raw: None,
};

crate::flags! { struct Flags;
    format: String, crate::commands::FORMAT_HELP;
}

pub fn command() -> Command {
    Command::new("ls", "[OPTIONS]", "List stacks", Arity::None, run).aliases(&["list"])
}

async fn run(context: &Context, flags: Flags, _: Vec<String>) -> Result {
    let mut filters = Filters::default();
    filters.add("label", STACK);
    let services = context.client.list("/services", &ListServices { filters, status: false }).await?;

    let mut stacks: BTreeMap<&str, usize> = BTreeMap::new();
    for service in &services {
        let name = service["Spec"]["Labels"][STACK].as_str();
        let missing = || CliError::new(format!("cannot get label {STACK} for service {}", text(service, "ID")));
        *stacks.entry(name.ok_or_else(missing)?).or_default() += 1;
    }

    let mut stacks: Vec<_> = stacks.into_iter().collect();
    stacks.sort_by(|a, b| natural_order(a.0, b.0));
    let rows: Vec<Value> =
        stacks.iter().map(|(name, services)| json!({ "Name": name, "Services": services.to_string() })).collect();
    context.print(&list::render(LIST, &flags.format, false, &rows)?);
    Ok(())
}
