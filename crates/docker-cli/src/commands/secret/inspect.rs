//! `docker secret inspect` and `docker config inspect`

use super::Noun;
use crate::command::{Arity, Command};
use crate::commands::{PageFlags, inspect};
use crate::context::Context;
use crate::error::Result;
use crate::formatter::secret;
use crate::spec::json::{at, from_base64};
use go_template::print::bytes;
use serde_json::Value;

pub(super) fn command(usage: &'static str) -> Command {
    Command::new("inspect", usage, "Show details of secrets or configs", Arity::AtLeast(1), run)
}

async fn run(context: &Context, flags: PageFlags, args: Vec<String>) -> Result {
    let noun = Noun::from_context(context);
    let format = flags.format()?;
    let find = async |name: &str| inspect::object(context, noun.path(), name, "").await;
    match format {
        "pretty" => print_pages(context, noun, &args).await,
        "" | "json" => inspect::each(context, format, &args, None, find).await,
        template => {
            let find_with_bytes = async |name: &str| Ok(with_bytes(find(name).await?));
            inspect::each(context, template, &args, None, find_with_bytes).await
        }
    }
}

async fn print_pages(context: &Context, noun: Noun, names: &[String]) -> Result {
    let mut pages = String::new();
    for name in names {
        let object = inspect::object(context, noun.path(), name, "").await?;
        pages.push_str(&match noun {
            Noun::Secret => secret::secret_page(&object),
            Noun::Config => secret::config_page(&object),
        });
    }
    context.print(&pages);
    Ok(())
}

/// Decodes a config's `Spec.Data` from base64, because `--format` templates expect the content as bytes.
fn with_bytes(mut object: Value) -> Value {
    if let Some(content) = at(&object, "Spec.Data").and_then(Value::as_str).and_then(from_base64) {
        object["Spec"]["Data"] = bytes(&content);
    }
    object
}
