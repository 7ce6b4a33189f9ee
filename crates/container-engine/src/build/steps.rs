//! Runs a single build step: a metadata change, a file copy or a command.

use std::collections::BTreeMap;

use container_runtime::image::ImageImport;
use container_runtime::{
    ContainerConfig, ContainerId, Copying, Error, Healthcheck, Kind, Output, Source, SourcesError,
};
use dockerfile::{Call, Command};
use serde_json::{Value, json};

use super::cache::{SEAL, key_of};
use super::{Build, BuildError, LABEL, Stage};
use crate::draft::{Draft, now};
use crate::{Attachment, CreateContainer, WaitCondition};

type Done<T = ()> = Result<T, BuildError>;

impl Build {
    /// Applies one instruction to `draft`. `before` are the earlier stages, and `arguments` are this stage's `ARG`s.
    pub(super) async fn step(
        &mut self,
        draft: &mut Draft,
        command: &Command,
        before: &[Stage],
        global_args: &BTreeMap<String, String>,
        arguments: &mut BTreeMap<String, String>,
    ) -> Done {
        let summary = match command {
            Command::Copy(copying) => return self.copy(draft, copying, before, arguments).await,
            Command::Run(call) => return self.run_command(draft, call, arguments).await,
            Command::Arg(pairs) => self.declare_arguments(draft, pairs, global_args, arguments)?,
            other => self.change_settings(draft, other, arguments)?,
        };

        // The step has no layer. Reusing a cached step's creation time gives the image the same ID as before.
        let created_by = format!("/bin/sh -c #(nop)  {summary}");
        let key = key_of(&[&created_by]);
        let created = match self.cache.find(draft, &key) {
            Some((created, None)) => {
                self.print(" ---> Using cache\n").await?;
                created
            }
            _ => now(),
        };
        self.record_step(draft, created, &created_by, &key, None);
        Ok(())
    }

    /// Adds the names of an `ARG` instruction to `arguments`, and returns the text for the image's history.
    fn declare_arguments(
        &mut self,
        draft: &Draft,
        pairs: &[(String, Option<String>)],
        global_args: &BTreeMap<String, String>,
        arguments: &mut BTreeMap<String, String>,
    ) -> Done<String> {
        let mut summary = Vec::new();
        for (name, default) in pairs {
            let known = |name: &str| draft.settings.variable(name).or_else(|| arguments.get(name).cloned());
            let value = self.argument(name, default.as_deref(), &known)?;
            if let Some(value) = value.or_else(|| global_args.get(name).cloned()) {
                arguments.insert(name.clone(), value);
            }
            summary.push(default.as_ref().map_or(name.clone(), |default| format!("{name}={default}")));
        }
        Ok(format!("ARG {}", summary.join(" ")))
    }

    /// Applies an instruction that changes only the configuration, and returns the text for the image's history.
    fn change_settings(
        &self,
        draft: &mut Draft,
        command: &Command,
        arguments: &BTreeMap<String, String>,
    ) -> Done<String> {
        let summary = draft.settings.apply_command(command, self.file.escape, &|name| arguments.get(name).cloned())?;
        match command {
            Command::Maintainer(author) => draft.author.clone_from(author),
            Command::StopSignal(_) => {
                container_runtime::signal::parse(draft.settings.config()["StopSignal"].as_str().unwrap_or_default())?;
            }
            _ => {}
        }
        Ok(summary.unwrap_or_default())
    }

    /// Appends a step to the draft image. The step's history entry gets a keyed hash, which lets later builds on this
    /// node trust and reuse the step.
    fn record_step(&self, draft: &mut Draft, created: String, created_by: &str, key: &str, layer: Option<String>) {
        let seal = json!(self.cache.seal(key, layer.as_deref()));
        draft.step(created, created_by, "", layer, Some((SEAL, seal)));
    }

    /// Applies a step from the cache. Returns `false` on a cache miss.
    async fn reuse(&self, draft: &mut Draft, created_by: &str, key: &str) -> Done<bool> {
        let Some((created, layer)) = self.cache.find(draft, key) else { return Ok(false) };
        if layer.as_ref().is_some_and(|layer| !self.engine.runtime().images().has_layer(layer)) {
            return Ok(false);
        }
        self.record_step(draft, created, created_by, key, layer);
        self.print(" ---> Using cache\n").await?;
        Ok(true)
    }

    /// Commits a container's changes as the layer of a step.
    async fn commit_layer(
        &mut self,
        draft: &mut Draft,
        id: &ContainerId,
        created_by: &str,
        key: &str,
        latest: Option<i64>,
    ) -> Done {
        let import: ImageImport = self.engine.runtime().images().begin_import()?;
        let (import, layer) = self.engine.runtime().add_layer(id, import, latest).await?;
        self.record_step(draft, now(), created_by, key, layer.map(|layer| layer.diff_id));
        // The image store only keeps layers that belong to an image, so store the new layer as part of an image now.
        self.store_with(import, draft).map(drop).map_err(Into::into)
    }

    /// Creates a container that is never started, to copy files from or to.
    async fn create_idle_container(&mut self, draft: &Draft) -> Done<ContainerId> {
        let image = self.store(draft)?;
        let cmd = Some(vec!["#(nop)".to_owned()]);
        let labels = BTreeMap::from([(LABEL.to_owned(), String::new())]);
        let config = ContainerConfig { image, entrypoint: Some(Vec::new()), cmd, labels, ..ContainerConfig::default() };
        Ok(self.engine.runtime().create(config).await?.id)
    }

    async fn remove_idle_container(&self, id: &ContainerId) {
        if let Err(error) = self.engine.runtime().remove(id, true).await {
            tracing::warn!(container = %id, "failed to remove a temporary build container: {error}");
        }
    }

    /// Runs a `COPY` or `ADD` step.
    async fn copy(
        &mut self,
        draft: &mut Draft,
        step: &dockerfile::Copying,
        before: &[Stage],
        arguments: &BTreeMap<String, String>,
    ) -> Done {
        let copying = self.expand_copy(draft, step, arguments)?;
        if step.from.is_empty() {
            let context = Source::Folder(self.import.dir().join("context"));
            return self.copy_from(draft, &context, &copying).await;
        }

        let origin = self.stage_or_image(&step.from, before).await?;
        let id = self.create_idle_container(&origin).await?;
        let done = self.copy_from(draft, &Source::Container(id.clone()), &copying).await;
        self.remove_idle_container(&id).await;
        done
    }

    /// Expands the variables in the arguments of `COPY` or `ADD`, and validates the result.
    fn expand_copy(
        &self,
        draft: &Draft,
        step: &dockerfile::Copying,
        arguments: &BTreeMap<String, String>,
    ) -> Done<Copying> {
        let variable = |name: &str| draft.settings.variable(name).or_else(|| arguments.get(name).cloned());
        let expand = |text: &String| dockerfile::expand_word(text, self.file.escape, &variable);

        let mode = if step.chmod.is_empty() { None } else { Some(parse_chmod(&expand(&step.chmod)?, &step.chmod)?) };

        let sources: Vec<String> = step.sources.iter().map(expand).collect::<Result<_, _>>()?;
        if let Some(remote) = sources.iter().find(|source| source.contains("://") || source.starts_with("git@")) {
            let word = copy_keyword(step.unpacks);
            return Err(format!(
                "{word} failed: this engine can't download {remote}; put the file in the build context instead"
            )
            .into());
        }

        let to = absolute(draft.settings.folder(), &expand(&step.to)?);
        Ok(Copying { sources, to, owner: expand(&step.chown)?, mode, unpacks: step.unpacks })
    }

    /// Resolves `--from`, which is the name or number of an earlier stage, or else an image.
    async fn stage_or_image(&self, from: &str, before: &[Stage]) -> Done<Draft> {
        let name = from.to_lowercase();
        for (number, stage) in before.iter().enumerate() {
            if stage.name.as_ref() == Some(&name) || number.to_string() == name {
                return Ok(stage.draft.clone());
            }
        }
        self.image(from).await.map_err(|error| format!("invalid from flag value {from}: {error}").into())
    }

    /// Adds the copied files to `draft` as a layer, which comes from the cache if their content hasn't changed.
    async fn copy_from(&mut self, draft: &mut Draft, source: &Source, copying: &Copying) -> Done {
        let word = copy_keyword(copying.unpacks);
        let runtime = self.engine.runtime().clone();
        let content = match runtime.digest_sources(source, copying).await {
            Ok(digest) => digest,
            Err(SourcesError::Read(error)) => return Err(copy_failed(word, source, &error)),
            Err(error) => return Err(error.to_string().into()),
        };

        let owner = if copying.owner.is_empty() { String::new() } else { format!("--chown={} ", copying.owner) };
        let created_by = format!("/bin/sh -c #(nop) {word} {owner}{content} in {} ", copying.to);
        let key = key_of(&[&created_by, &format!("{:?}", copying.mode)]);
        if self.reuse(draft, &created_by, &key).await? {
            return Ok(());
        }

        let id = self.create_idle_container(draft).await?;
        let done = match runtime.copy_files(source, copying, &id).await {
            Ok(newest) => self.commit_layer(draft, &id, &created_by, &key, Some(newest)).await,
            Err(error) => Err(copy_failed(word, source, &error)),
        };
        self.remove_idle_container(&id).await;
        done
    }

    /// Runs a `RUN` step, unless it is cached.
    async fn run_command(&mut self, draft: &mut Draft, call: &Call, arguments: &BTreeMap<String, String>) -> Done {
        let program = draft.settings.program(call);
        let line = program.join(" ");
        // An `ENV` variable takes precedence over a build argument of the same name.
        let visible_arguments = arguments.iter().filter(|(name, _)| draft.settings.variable(name).is_none());
        let build_args: Vec<String> = visible_arguments.map(|(name, value)| format!("{name}={value}")).collect();

        // Docker's history format puts the build arguments first: `|2 A=1 B=2 COMMAND`.
        let created_by = match build_args.len() {
            0 => line.clone(),
            count => format!("|{count} {} {line}", build_args.join(" ")),
        };
        let key = key_of(&[&draft.settings.config().to_string(), &json!([program, build_args]).to_string()]);
        if self.reuse(draft, &created_by, &key).await? {
            return Ok(());
        }

        let id = self.create_run_container(draft, program, build_args).await?;
        let done = match self.run_container(&id).await {
            Ok(0) => self.commit_layer(draft, &id, &created_by, &key, None).await,
            Ok(code) => {
                let message = format!("The command '{line}' returned a non-zero code: {code}");
                Err(BuildError { message, code: Some(code) })
            }
            Err(error) => Err(error),
        };

        if let Err(error) = self.engine.remove(&id, /* force */ true, /* volumes */ true).await {
            tracing::warn!(container = %id, "failed to remove a build container: {error}");
        }
        done?;
        self.print(format!(" ---> Removed intermediate container {}\n", id.short())).await
    }

    async fn create_run_container(
        &mut self,
        draft: &Draft,
        program: Vec<String>,
        build_args: Vec<String>,
    ) -> Done<ContainerId> {
        let config = ContainerConfig {
            image: self.store(draft)?,
            entrypoint: Some(Vec::new()),
            cmd: Some(program),
            env: build_args,
            labels: BTreeMap::from([(LABEL.to_owned(), String::new())]),
            healthcheck: Some(Healthcheck::disabled()),
            extra_hosts: self.extra_hosts.clone(),
            ..ContainerConfig::default()
        };
        let request = CreateContainer {
            config,
            network: self.network_mode.clone(),
            attachments: vec![Attachment::to(&self.network_mode)],
            ..CreateContainer::default()
        };
        let (id, _) = self.engine.create(request, None).await?;
        Ok(id)
    }

    /// Runs a container, forwards its output, and returns its exit code.
    async fn run_container(&self, id: &ContainerId) -> Done<i32> {
        self.print(format!(" ---> Running in {}\n", id.short())).await?;
        // Attach and begin waiting before the start, so that neither output nor the exit is missed.
        let attaching = self.engine.attach(id, /* stdin */ false, /* stdout */ true, /* stderr */ true).await?;
        let wait = self.engine.begin_wait(id, WaitCondition::NextExit)?;
        self.engine.start(id).await?;
        let mut attached = attaching.await.map_err(|_| "failed to attach to the build container".to_owned())?;

        loop {
            let output = tokio::select! {
                output = attached.output.recv() => output,
                () = self.output.closed() => return Err("the build was cancelled".to_owned().into()),
            };
            let text: Value = match output {
                Some(Output::Stdout(bytes)) => String::from_utf8_lossy(&bytes).into(),
                // Like Docker, show stderr in red.
                Some(Output::Stderr(bytes)) => format!("\u{1b}[91m{}\u{1b}[0m", String::from_utf8_lossy(&bytes)).into(),
                Some(Output::Exit(_)) | None => return Ok(wait.done().await),
            };
            if !self.request.quiet {
                self.line(json!({ "stream": text })).await?;
            }
        }
    }
}

/// Parses the value of `--chmod`. An error quotes it as `written`, before its variables were expanded.
fn parse_chmod(expanded: &str, written: &str) -> Done<u32> {
    match u32::from_str_radix(expanded, 8) {
        Ok(mode) if mode <= 0o7777 => Ok(mode),
        _ => {
            let why =
                format!("invalid chmod parameter: '{written}'. it should be octal string and between 0 and 07777");
            Err(why.into())
        }
    }
}

fn copy_keyword(unpacks: bool) -> &'static str {
    if unpacks { "ADD" } else { "COPY" }
}

fn copy_failed(keyword: &str, source: &Source, error: &Error) -> BuildError {
    let missing_from_context = matches!(source, Source::Folder(_)) && error.kind == Kind::NotFound;
    let reason =
        if missing_from_context { "file not found in build context or excluded by .dockerignore: " } else { "" };
    format!("{keyword} failed: {reason}{error}").into()
}

/// Resolves the copy destination `to` against the working directory `folder`. The result ends with a slash if `to` must
/// be a directory, as with `dir/` or `.`.
fn absolute(folder: &str, to: &str) -> String {
    let path = dockerfile::joined(folder, to);
    let is_folder = to.is_empty() || to.ends_with('/') || matches!(to.rsplit('/').next(), Some("." | ".."));
    if is_folder && path != "/" { path + "/" } else { path }
}

#[cfg(test)]
mod tests {
    use super::absolute;

    #[test]
    fn relative_copy_destinations_resolve_against_the_working_directory() {
        for (to, expected) in
            [(".", "/app/"), ("./", "/app/"), ("a/b", "/app/a/b"), ("/a/", "/a/"), ("../x", "/x"), ("/", "/")]
        {
            assert_eq!(absolute("/app", to), expected, "{to}");
        }
    }
}
