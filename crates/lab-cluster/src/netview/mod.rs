//! `netview` shows a node's kernel network configuration without needing iproute2 or nft.
//!
//! It is installed on every node, and `swarmlab net` runs it there. Without arguments, it shows the node's own
//! namespace. `netview NETWORK` shows an overlay network's namespace or a local network's bridge, and `netview
//! --container NAME` shows a container's namespace. It reads the configuration through netlink, so it also works with
//! Docker Engine.

mod target;
mod text;

use std::ffi::OsString;
use std::process::ExitCode;

use clap::Parser;
use serde_json::json;

use crate::host_command::Format;
use target::{Target, TargetError};

/// Show the interfaces, bridges, VXLAN, forwarding and firewall rules of this node or one of its networks
#[derive(Debug, Parser)]
#[command(name = "netview", disable_help_subcommand = true)]
pub struct Args {
    /// What to show.
    #[command(flatten)]
    pub what: TargetArgs,
}

/// The namespace to show and the output format.
#[derive(Debug, Clone, clap::Args)]
pub struct TargetArgs {
    /// A network's name or ID, or a namespace in /var/run/docker/netns [default: the node's own]
    pub network: Option<String>,
    /// A container's name or ID
    #[arg(long, value_name = "NAME", conflicts_with = "network")]
    pub container: Option<String>,
    /// Output format
    #[arg(long, value_enum, default_value_t = Format::Table)]
    pub format: Format,
}

impl TargetArgs {
    /// Returns the equivalent `netview` command line.
    pub fn argv(&self) -> Vec<String> {
        let mut argv = vec!["netview".to_owned()];
        argv.extend(self.network.clone());
        argv.extend(self.container.iter().map(|name| format!("--container={name}")));
        if self.format == Format::Json {
            argv.push("--format=json".to_owned());
        }
        argv
    }
}

/// The entry point of `netview`. `args` starts with the program name.
pub fn main(args: Vec<OsString>) -> ExitCode {
    let what = Args::parse_from(args).what;
    let runtime = match tokio::runtime::Builder::new_current_thread().enable_all().build() {
        Ok(runtime) => runtime,
        Err(error) => return refuse(&error.to_string()),
    };
    match runtime.block_on(show(&what)) {
        Ok(text) => {
            // Ignore write errors, because the reader may have closed the pipe on purpose.
            let _ = std::io::Write::write_all(&mut std::io::stdout(), text.as_bytes());
            ExitCode::SUCCESS
        }
        Err(why) => refuse(&why.to_string()),
    }
}

fn refuse(why: &str) -> ExitCode {
    eprintln!("netview: {why}");
    ExitCode::from(1)
}

async fn show(what: &TargetArgs) -> Result<String, TargetError> {
    let target = Target::find(what).await?;
    let view = target.inspect().await?;
    Ok(match what.format {
        Format::Table => text::page(&target, &view),
        Format::Json => {
            let namespaces: Vec<_> =
                target.namespaces.iter().map(|(file, network)| json!({ "name": file, "network": network })).collect();
            let document = json!({
                "format_version": 1, "of": target.title, "namespace": target.file, "view": view, "namespaces": namespaces,
            });
            format!("{document:#}\n")
        }
    })
}
