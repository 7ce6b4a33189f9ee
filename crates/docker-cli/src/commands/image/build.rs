//! `docker build`: sends the build context as a tar archive and prints the engine's build output.

mod ignore;

use super::transfer;
use crate::client::{Body, ByteStream, JsonLines};
use crate::command::{Arity, Command};
use crate::commands::login::all_logins;
use crate::context::{Choice, Context, FileKind, Packing};
use crate::error::{CliError, Result};
use crate::flags::{Label, List, Pairs};
use crate::spec::json::text;
use crate::spec::kinds::ImageName;
use docker_api::query::{BuildImage, Query, QueryParams};
use futures_util::StreamExt;
use ignore::Patterns;
use serde_json::{Map, Value};

/// The maximum size of `.dockerignore`, and of a Dockerfile read from standard input.
const MAX_FILE_SIZE: usize = 1 << 20;
const TAR: &str = "application/x-tar";
const GZIP_MAGIC: &[u8] = &[0x1f, 0x8b];
const ZSTD_MAGIC: &[u8] = &[0x28, 0xb5, 0x2f, 0xfd];

crate::flags! { struct Flags;
    add_host: List, "Entry for /etc/hosts during RUN, NAME:ADDRESS";
    build_arg: List, "Value of a build argument, NAME=VALUE";
    file ('f'): String, "Path of the Dockerfile (default PATH/Dockerfile)";
    force_rm: bool;
    label: Label, "Label of the image";
    load: bool;
    network: String, "Network for the RUN instructions";
    no_cache: bool, "Do not use the build cache";
    platform: String, "Platform of the image, which must be the engine's own";
    progress: String = "auto", "Kind of output: auto, plain and tty print each step, quiet and none only the image ID";
    pull: bool, "Look for newer base images in their registries first";
    quiet ('q'): bool, "Print only the image ID";
    rm: bool = "true";
    tag ('t'): ImageName, "Name of the image, NAME[:TAG]";
    target: String, "Last stage to build";
}

/// Returns the `docker build` command.
pub fn command() -> Command {
    Command::new("build", "[OPTIONS] PATH | URL | -", "Build an image from a Dockerfile", Arity::Exactly(1), run)
        .also(&["docker image build", "docker build"])
}

/// Converts `NAME=VALUE` strings to a JSON object. A name without `=VALUE` takes its value from the environment
/// variable of that name.
fn pairs(context: &Context, texts: &[String]) -> String {
    if texts.is_empty() {
        return String::new();
    }

    let mut pairs = Map::new();
    for text in texts {
        match text.split_once('=') {
            Some((name, value)) => pairs.insert(name.to_owned(), value.into()),
            None => pairs.insert(text.clone(), context.host().env(text).into()),
        };
    }
    Value::Object(pairs).to_string()
}

async fn run(context: &Context, flags: Flags, args: Vec<String>) -> Result {
    let quiet = match flags.progress.as_str() {
        "auto" | "plain" | "tty" => flags.quiet,
        "quiet" | "none" => true,
        other => {
            return Err(CliError::new(format!("invalid progress mode {other}: use auto, plain, tty, quiet or none")));
        }
    };

    let (dockerfile, archive) = match args[0].as_str() {
        "-" => from_input(context, &flags.file).await?,
        folder => from_folder(context, folder, &flags.file)?,
    };
    let query = build_query(context, flags, dockerfile, quiet);

    let logins = vec![("X-Registry-Config", all_logins(context))];
    let body = Body::Stream(TAR, archive);
    let answer = context.client.send_with(logins, "POST", "/build", &query.encode(), body).await?;
    let mut lines = JsonLines::new(answer);
    while let Some(line) = transfer::next(&mut lines).await? {
        context.print(text(&line, "stream"));
    }
    Ok(())
}

fn build_query(context: &Context, flags: Flags, dockerfile: String, quiet: bool) -> Query {
    let labels: Pairs = flags.label.into_iter().map(|(key, value)| (key.trim_start().to_owned(), value)).collect();
    let options = BuildImage {
        dockerfile,
        names: flags.tag.into_iter().map(|image| image.with_default_tag().familiar()).collect(),
        quiet,
        no_cache: flags.no_cache,
        pull: flags.pull,
        arguments: pairs(context, &flags.build_arg),
        labels: if labels.is_empty() { String::new() } else { Value::Object(labels).to_string() },
        target: flags.target,
        ..Default::default()
    };
    let mut query = Query::default();
    options.write(&mut query);

    // `--add-host` also accepts `NAME=ADDRESS`, but the engine expects `NAME:ADDRESS`.
    for host in flags.add_host.iter().filter(|host| !host.is_empty()) {
        query.add("extrahosts", host.replacen('=', ":", 1));
    }
    for (name, value) in [("networkmode", flags.network), ("platform", flags.platform)] {
        if !value.is_empty() {
            query.add(name, value);
        }
    }
    query
}

/// Reads the build context from standard input, which holds either an archive or just a Dockerfile.
/// Returns the Dockerfile's path within the context, and the archive.
async fn from_input(context: &Context, file: &str) -> Result<(String, ByteStream)> {
    // The first tar block is enough to recognize an archive.
    let mut input = context.host().open_input(None).map_err(CliError::new)?.fuse();
    let mut head = Vec::new();
    while head.len() < 512
        && let Some(piece) = input.next().await
    {
        head.extend_from_slice(&piece.map_err(CliError::new)?);
    }
    if is_archive(&head) {
        let head = futures_util::stream::iter([Ok(head.into())]);
        return Ok((file.to_owned(), Box::pin(head.chain(input))));
    }

    // The input is a Dockerfile, which becomes the only file of the context.
    if !file.is_empty() {
        return Err(CliError::new("ambiguous Dockerfile source: both stdin and flag correspond to Dockerfiles"));
    }
    let mut dockerfile = head;
    while let Some(piece) = input.next().await {
        dockerfile.extend_from_slice(&piece.map_err(CliError::new)?);
        if dockerfile.len() > MAX_FILE_SIZE {
            return Err(CliError::new(format!("the Dockerfile is longer than {MAX_FILE_SIZE} bytes")));
        }
    }
    let archive = ustar("Dockerfile", &dockerfile);
    Ok((String::new(), Box::pin(futures_util::stream::iter([Ok(archive.into())]))))
}

/// Returns `true` if `head` is the start of a tar archive or of compressed data.
fn is_archive(head: &[u8]) -> bool {
    let tar_magic = head.get(257..262);
    head.starts_with(GZIP_MAGIC) || head.starts_with(ZSTD_MAGIC) || tar_magic == Some(b"ustar")
}

/// Builds a tar archive that contains a single file. `name` must fit in the name field of a tar header.
fn ustar(name: &str, content: &[u8]) -> Vec<u8> {
    let mut block = [0u8; 512];
    let mut put = |at: usize, text: &str| block[at..at + text.len()].copy_from_slice(text.as_bytes());
    put(0, name);
    put(100, "0000644\0"); // Mode
    put(108, "0000000\0"); // User
    put(116, "0000000\0"); // Group
    put(124, &format!("{:011o}\0", content.len())); // Size
    put(136, "00000000000\0"); // Modification time
    put(148, "        "); // The checksum counts as spaces while it is computed
    put(156, "0"); // A regular file
    put(257, "ustar\x0000"); // The magic `ustar\0` and the version `00`

    let sum: u32 = block.iter().map(|byte| u32::from(*byte)).sum();
    block[148..156].copy_from_slice(format!("{sum:06o}\0 ").as_bytes());

    // Pad the last block, and end the archive with two empty blocks.
    let mut archive = block.to_vec();
    archive.extend_from_slice(content);
    archive.resize(archive.len().next_multiple_of(512) + 1024, 0);
    archive
}

/// Archives a build context. Returns the Dockerfile's path within it, and the archive.
fn from_folder(context: &Context, folder: &str, file: &str) -> Result<(String, ByteStream)> {
    let host = context.host();
    if folder.contains("://") || folder.starts_with("git@") {
        return Err(CliError::new(
            "building from a URL is not supported by this version of swarmlab: download the build context and build from a local directory",
        ));
    }
    match host.look(folder, true) {
        Ok(FileKind::Folder) => {}
        Ok(_) => return Err(context_error(format!("context must be a directory: {folder}"))),
        Err(_) => return Err(context_error(format!("path {folder:?} not found"))),
    }

    let root = context.absolute(folder);
    let dockerfile = find_dockerfile(context, &root, file)?;
    let patterns = match host.read_file(&format!("{root}/.dockerignore"), MAX_FILE_SIZE) {
        Ok(text) => Patterns::parse(&String::from_utf8_lossy(&text)),
        Err(_) => Patterns::default(),
    };

    let needed = dockerfile.clone();
    let chooser = move |path: &str| choose(&patterns, &needed, path);
    let packing = Packing { path: root, name: ".".into(), follow: true, chooser: Some(Box::new(chooser)), roots: true };
    Ok((dockerfile, host.pack(packing).map_err(context_error)?))
}

/// Returns the Dockerfile's path relative to the build context in `root`. `file` is the value of `--file`, which is
/// relative to the working directory.
fn find_dockerfile(context: &Context, root: &str, file: &str) -> Result<String> {
    let path = if file.is_empty() { format!("{root}/Dockerfile") } else { context.absolute(file) };
    let prefix = format!("{}/", root.trim_end_matches('/'));
    let Some(dockerfile) = path.strip_prefix(&prefix) else {
        let display_name = if file.is_empty() { "Dockerfile" } else { file };
        return Err(context_error(format!("the Dockerfile ({display_name}) must be within the build context")));
    };

    if let Err(error) = context.host().look(&path, true) {
        return Err(context_error(format!("unable to evaluate symlinks in Dockerfile path: lstat {path}: {error}")));
    }
    Ok(dockerfile.to_owned())
}

fn context_error(reason: String) -> CliError {
    CliError::new(format!("unable to prepare context: {reason}"))
}

/// Decides whether `path` is sent to the engine.
fn choose(patterns: &Patterns, dockerfile: &str, path: &str) -> Choice {
    match patterns.choose(path) {
        // The engine needs the Dockerfile and `.dockerignore`, so they are sent even if `.dockerignore` excludes them.
        _ if path == dockerfile || path == ".dockerignore" => Choice::Packed,
        Choice::LeftOut if dockerfile.starts_with(&format!("{path}/")) => Choice::Searched,
        choice => choice,
    }
}
