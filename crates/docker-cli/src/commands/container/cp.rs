//! `docker cp`. As with `cp -r`, the name of the copy depends on what already exists at the destination.

use crate::client::{Body, ByteStream, ClientError, path};
use crate::command::{Arity, Command};
use crate::context::{Context, FileKind, Packing, Renamed};
use crate::error::{CliError, Result};
use crate::formatter::units::human_size;
use crate::spec::json::{int, text};
use base64::Engine;
use docker_api::query::{ContainerPath, QueryParams};
use futures_util::StreamExt;
use serde_json::Value;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

const USAGE: &str = "[OPTIONS] CONTAINER:SRC_PATH DEST_PATH|-\n\tdocker cp [OPTIONS] SRC_PATH|- CONTAINER:DEST_PATH";
const TAR: &str = "application/x-tar";

crate::flags! { struct Flags;
    archive ('a'): bool, "Make the container's user the owner of the files";
    follow_link ('L'): bool, "Follow a symlink in the source path";
    quiet ('q'): Option<bool>, "Hide progress (the default without a terminal)";
}

pub fn command() -> Command {
    Command::new("cp", USAGE, "Copy files from or to a container", Arity::Exactly(2), run)
        .also(&["docker container cp", "docker cp"])
}

/// Splits `CONTAINER:PATH` into the container name and the path. For a local path, the container name is empty. A local
/// path may contain colons if it starts with `/` or `.`.
fn split(argument: &str) -> (&str, &str) {
    match argument.split_once(':') {
        Some((container, path)) if !argument.starts_with(['/', '.']) => (container, path),
        _ => ("", argument),
    }
}

async fn run(context: &Context, flags: Flags, args: Vec<String>) -> Result {
    let from = &args[0];
    let to = &args[1];
    for (argument, what) in [(from, "source"), (to, "destination")] {
        if argument.is_empty() {
            return Err(CliError::new(format!("{what} can not be empty")));
        }
    }

    let quiet = flags.quiet.unwrap_or_else(|| !context.host().stdout_is_terminal());
    // Each side is a container and a path. The container is empty for a local path.
    let copied = match (split(from), split(to)) {
        (("", _), ("", _)) => return Err(CliError::new("must specify at least one container source")),
        (("", from), (container, to)) => Some(copy_to_container(context, &flags, from, container, to).await?),
        ((container, from), ("", to)) => copy_from_container(context, &flags, container, from, to).await?,
        _ => return Err(CliError::new("copying between containers is not supported")),
    };

    if !quiet && let Some(Copied { bytes, destination }) = copied {
        context.warn(format_args!("Successfully copied {} to {destination}", human_size(bytes as f64, 3)));
    }
    Ok(())
}

/// What the success message reports.
struct Copied {
    bytes: u64,
    destination: String,
}

/// A path on this machine or in a container. If a file exists at the path, `kind` holds the file's type.
struct Location {
    path: String,
    kind: Option<FileKind>,
}

impl Location {
    fn is_folder(&self) -> bool {
        self.kind == Some(FileKind::Folder)
    }

    /// Returns `true` if the path ends with `/` or `/.`.
    fn must_be_folder(&self) -> bool {
        self.path.ends_with('/') || self.path.ends_with("/.")
    }

    /// Returns the parent directory.
    fn parent(&self) -> String {
        let path = self.path.trim_end_matches("/.").trim_end_matches('/');
        match path.rsplit_once('/') {
            Some(("", _)) => "/".into(),
            Some((parent, _)) => parent.into(),
            None => ".".into(),
        }
    }

    /// Returns the last path component, or `.` if the path refers to a directory's contents.
    fn name(&self) -> &str {
        match self.path.as_str() {
            path if path.ends_with("/.") || path == "." => ".",
            path => path.trim_end_matches('/').rsplit('/').next().unwrap_or_default(),
        }
    }
}

/// Returns the directory to copy into and, if the copy is renamed, its new name.
fn destination(from_folder: bool, to: &Location) -> Result<(String, Option<String>)> {
    if to.is_folder() {
        return Ok((to.path.clone(), None));
    }
    if from_folder && to.kind.is_some() {
        return Err(CliError::new("cannot copy directory"));
    }
    if !from_folder && to.must_be_folder() {
        return Err(CliError::new("no such directory"));
    }
    Ok((to.parent(), Some(to.name().to_owned())))
}

/// Makes a local path absolute, keeping a trailing `/` or `/.`.
fn absolute(context: &Context, path: &str) -> String {
    let full = context.absolute(path);
    match path {
        path if path == "." || path.ends_with("/.") => full + "/.",
        path if path.ends_with('/') && full != "/" => full + "/",
        _ => full,
    }
}

/// Decodes the `X-Docker-Container-Path-Stat` header.
fn read_stat(header: Option<&str>) -> Option<Value> {
    serde_json::from_slice(&base64::prelude::BASE64_STANDARD.decode(header?).ok()?).ok()
}

fn file_kind(stat: &Value) -> FileKind {
    // These are the type bits of Go's `fs.FileMode`.
    match int(stat, "mode") {
        mode if mode & 1 << 31 != 0 => FileKind::Folder,
        mode if mode & 1 << 27 != 0 => FileKind::Link,
        mode if mode & (1 << 26 | 1 << 25 | 1 << 24) != 0 => FileKind::Other,
        _ => FileKind::File,
    }
}

async fn stat_path(
    context: &Context,
    container: &str,
    container_path: &str,
) -> std::result::Result<Value, ClientError> {
    let query = ContainerPath { path: container_path.to_owned(), ..Default::default() }.to_query();
    let answer = context.client.send("HEAD", &path("/containers", container, "/archive"), &query, Body::Empty).await?;
    let stat = read_stat(answer.header("x-docker-container-path-stat"));
    stat.ok_or_else(|| ClientError::Broken("unable to decode container path stat header".into()))
}

/// Wraps a stream to count the bytes that pass through it.
fn count_bytes(stream: ByteStream) -> (ByteStream, Arc<AtomicU64>) {
    let count = Arc::new(AtomicU64::new(0));
    let add = count.clone();
    let stream = stream.inspect(move |piece| {
        let bytes = piece.as_ref().map_or(0, |piece| piece.len() as u64);
        add.fetch_add(bytes, Ordering::Relaxed);
    });
    (Box::pin(stream), count)
}

/// Looks up a destination in a container, following a symlink.
async fn locate(context: &Context, container: &str, wanted: &str) -> Location {
    let mut to = Location { path: wanted.to_owned(), kind: None };
    if let Ok(mut stat) = stat_path(context, container, wanted).await {
        if file_kind(&stat) == FileKind::Link {
            to.path = text(&stat, "linkTarget").to_owned();
            stat = stat_path(context, container, &to.path).await.unwrap_or_default();
        }
        to.kind = (!stat.is_null()).then(|| file_kind(&stat));
    }
    to
}

/// Archives a local path for a copy to `to`. Returns the directory to extract it in, and the archive.
fn pack_source(context: &Context, flags: &Flags, from: &str, to: &Location) -> Result<(String, ByteStream)> {
    let host = context.host();
    let source = absolute(context, from);
    let follow = flags.follow_link || source.ends_with('/') || source.ends_with("/.");
    let kind = host.look(&source, follow).map_err(|error| CliError::new(format!("lstat {source}: {error}")))?;

    let name = Location { path: source.clone(), kind: None }.name().to_owned();
    let (folder, renamed) = destination(kind == FileKind::Folder, to)?;
    let name = renamed.unwrap_or(name);
    let packing = Packing { path: source, name, follow, chooser: None, roots: false };
    Ok((folder, host.pack(packing).map_err(CliError::new)?))
}

async fn copy_to_container(
    context: &Context,
    flags: &Flags,
    from: &str,
    container: &str,
    wanted: &str,
) -> Result<Copied> {
    let to = locate(context, container, wanted).await;
    if to.kind == Some(FileKind::Other) {
        let reason = "must be a directory or a regular file: got a device";
        return Err(CliError::new(format!("destination \"{container}:{wanted}\" {reason}")));
    }

    let (folder, archive) = if from == "-" {
        if !to.is_folder() {
            return Err(CliError::new(format!("destination \"{container}:{wanted}\" must be a directory")));
        }
        (to.path.clone(), context.host().open_input(None).map_err(CliError::new)?)
    } else {
        pack_source(context, flags, from, &to)?
    };

    let (archive, count) = count_bytes(archive);
    let query = ContainerPath { path: folder, same_kind: true, users: flags.archive }.to_query();
    let target = path("/containers", container, "/archive");
    context.client.send("PUT", &target, &query, Body::Stream(TAR, archive)).await?;
    Ok(Copied { bytes: count.load(Ordering::Relaxed), destination: format!("{container}:{}", to.path) })
}

/// Rejects an output path that is a device or whose parent directory doesn't exist.
fn check_output(context: &Context, path: &str) -> Result {
    let parent = Location { path: path.to_owned(), kind: None }.parent();
    if context.host().look(&parent, true).is_err() {
        return Err(CliError::new(format!("invalid output path: directory {parent:?} does not exist")));
    }
    match context.host().look(path, true) {
        Ok(FileKind::Other) => Err(CliError::new(format!(
            "invalid output path: {path:?} must be a directory or a regular file: got a device"
        ))),
        _ => Ok(()),
    }
}

/// Copies a path out of a container. Returns `None` if the archive went to standard output.
async fn copy_from_container(
    context: &Context,
    flags: &Flags,
    container: &str,
    from: &str,
    to: &str,
) -> Result<Option<Copied>> {
    let host = context.host();
    let local_path = if to == "-" { None } else { Some(absolute(context, to)) };
    if let Some(local_path) = &local_path {
        check_output(context, local_path)?;
    }

    let link_target = if flags.follow_link { read_link(context, container, from).await } else { None };
    let source = link_target.as_deref().unwrap_or(from);
    let query = ContainerPath { path: source.to_owned(), ..Default::default() }.to_query();
    let answer = context.client.send("GET", &path("/containers", container, "/archive"), &query, Body::Empty).await?;
    let stat = read_stat(answer.header("x-docker-container-path-stat")).unwrap_or_default();
    let (archive, count) = count_bytes(answer.body);
    let Some(local_path) = local_path else {
        context.print_all(archive).await?;
        return Ok(None);
    };

    let target = Location { kind: host.look(&local_path, true).ok(), path: local_path };
    let is_folder = file_kind(&stat) == FileKind::Folder;
    let (folder, new_name) = destination(is_folder, &target)?;
    // Unless the destination gives a new name, the copy of a symlink's target is named after the link.
    let link_name = link_target.map(|_| Location { path: from.to_owned(), kind: None }.name().to_owned());
    let renamed = match new_name.or(link_name) {
        Some(name) => rename_to(name, &stat),
        None => Renamed::default(),
    };
    host.unpack(archive, &folder, renamed).await.map_err(CliError::new)?;
    Ok(Some(Copied { bytes: count.load(Ordering::Relaxed), destination: target.path }))
}

/// Returns the target of `link` in a container, or `None` if it isn't a symlink or can't be looked up.
async fn read_link(context: &Context, container: &str, link: &str) -> Option<String> {
    let stat = stat_path(context, container, link).await.ok()?;
    (file_kind(&stat) == FileKind::Link).then(|| text(&stat, "linkTarget").to_owned())
}

/// Returns how to rewrite archive paths so that the copy of the file that `stat` describes is called `name`.
fn rename_to(name: String, stat: &Value) -> Renamed {
    // If the source path ends in `/.`, the archive holds only the directory's contents, so there is no name to strip.
    let stripped_components = if text(stat, "name") == "." { 0 } else { 1 };
    Renamed { without: stripped_components, below: name }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn a_colon_selects_a_container_unless_the_argument_is_a_local_path() {
        assert_eq!(split("c:/a:b"), ("c", "/a:b"));
        assert_eq!(split("./c:/a"), ("", "./c:/a"));
        assert_eq!(split("/c:/a"), ("", "/c:/a"));
        assert_eq!(split("a"), ("", "a"));
    }

    #[test]
    fn a_copy_is_renamed_unless_the_destination_is_a_directory() {
        let location = |path: &str, kind| Location { path: path.into(), kind };
        let folder = Some(FileKind::Folder);
        assert_eq!(destination(true, &location("/a/b", folder)).unwrap(), ("/a/b".into(), None));
        assert_eq!(destination(true, &location("/a/b/", None)).unwrap(), ("/a".into(), Some("b".into())));
        assert_eq!(destination(false, &location("b", None)).unwrap(), (".".into(), Some("b".into())));
        assert_eq!(destination(false, &location("/b", Some(FileKind::File))).unwrap(), ("/".into(), Some("b".into())));
        assert_eq!(
            destination(true, &location("/b", Some(FileKind::File))).unwrap_err().message,
            "cannot copy directory"
        );
        assert_eq!(destination(false, &location("/b/", None)).unwrap_err().message, "no such directory");
    }
}
