//! `docker build`: runs the steps of a Dockerfile in order, each on top of the previous step's image.
//!
//! Files are copied into a container that is never started, and commands run in a normal one. The container's changes
//! become the step's layer. Cached steps are found through the histories of local images, so the cache needs no state
//! of its own.
//!
//! Intermediate images are removed when the build ends. A failed build leaves nothing behind, unless a command exited
//! with an error. In that case, as in Docker, the image before that command is kept until a later build gets further.
//!
//! HTTP handling is in the `engine-api` crate, and the semantics of instructions are in the `dockerfile` crate.

mod cache;
mod steps;

use std::collections::{BTreeMap, BTreeSet};
use std::io::Read;

use container_runtime::config::HostEntry;
use container_runtime::image::ImageImport;
use container_runtime::{Error, Kind, Result};
use dockerfile::{Command, Dockerfile, InstructionError};
use image_reference::ImageReference;
use registry_client::Login;
use serde_json::{Value, json};
use tokio::sync::mpsc;

use super::draft::Draft;
use super::registry::{Progress, is_builtin};
use super::{Engine, lock};
use cache::Cache;
pub(super) use cache::Secret;

/// The label on a build's temporary containers. If the daemon stops during a build, it later uses this label to find
/// the leftover containers.
const LABEL: &str = "org.swarmlab.build";

/// The parameters of a build.
#[derive(Debug, Clone, Default)]
pub struct BuildRequest {
    /// The Dockerfile's path in the context.
    pub dockerfile: String,
    /// The names to tag the image with.
    pub names: Vec<ImageReference>,
    /// Values of build arguments.
    pub arguments: BTreeMap<String, String>,
    /// The target stage. Empty means the last stage.
    pub target: String,
    /// Credentials for pulling base images, by registry.
    pub logins: BTreeMap<String, Login>,
    /// Always try to pull newer base images.
    pub pull: bool,
    /// Suppress progress output.
    pub quiet: bool,
    /// Don't use the build cache.
    pub no_cache: bool,
    /// Additional labels for the image.
    pub labels: Vec<(String, String)>,
}

/// An error that occurred after a build had started.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BuildError {
    /// The error message, matching Docker's.
    pub message: String,
    /// The exit code, if a `RUN` command failed.
    pub code: Option<i32>,
}

impl From<Error> for BuildError {
    fn from(error: Error) -> Self {
        Self { message: error.message, code: None }
    }
}

impl From<InstructionError> for BuildError {
    fn from(error: InstructionError) -> Self {
        error.to_string().into()
    }
}

impl From<String> for BuildError {
    fn from(message: String) -> Self {
        Self { message, code: None }
    }
}

/// The channel for a build's output, in the format of Docker's classic (pre-BuildKit) builder. Dropping the receiver
/// cancels the build.
pub type BuildOutput = mpsc::Sender<Value>;

/// A build that is ready to run, with its Dockerfile parsed.
pub struct Build {
    engine: Engine,
    request: BuildRequest,
    file: Dockerfile,
    /// Owns the directory that holds the extracted build context.
    import: ImageImport,
    output: BuildOutput,
    /// The build arguments that have been declared by an `ARG`.
    used: BTreeSet<String>,
    /// The IDs of the images that this build has stored for its steps and stages.
    stored: Vec<String>,
    /// For each stage, the index in `stored` at which the stage's images start.
    stage_starts: Vec<usize>,
    cache: Cache,
    /// The network mode of the containers that execute `RUN`.
    network_mode: String,
    /// The additional `/etc/hosts` entries of those containers.
    extra_hosts: Vec<HostEntry>,
}

/// A build stage.
struct Stage {
    name: Option<String>,
    draft: Draft,
}

impl Engine {
    /// Extracts the build context and parses its Dockerfile. This function blocks.
    pub fn prepare_build(&self, mut request: BuildRequest, context: impl Read, output: BuildOutput) -> Result<Build> {
        let import = self.inner.runtime.images().begin_import()?;
        let folder = import.dir().join("context");
        self.inner.runtime.unpack_context(context, &folder)?;

        let text = self.inner.runtime.read_context(&folder, &request.dockerfile, dockerfile::MAX_DOCKERFILE)?;
        let mut file = dockerfile::parse(&text, &request.dockerfile)
            .map_err(|error| Error::new(Kind::InvalidArgument, error.to_string()))?;
        request.target = request.target.to_lowercase();
        truncate_to_target(&mut file, &request.target)?;
        if !request.labels.is_empty() {
            file.steps.push(label_step(&request.labels));
        }

        let cache = Cache::of(self.inner.runtime.images(), self.inner.build_secret.clone(), !request.no_cache);
        let engine = self.clone();
        Ok(Build {
            engine,
            request,
            file,
            import,
            output,
            used: BTreeSet::new(),
            stored: Vec::new(),
            stage_starts: Vec::new(),
            network_mode: "bridge".into(),
            extra_hosts: Vec::new(),
            cache,
        })
    }
}

/// Returns a `LABEL` step for the labels of `docker build --label`.
fn label_step(labels: &[(String, String)]) -> dockerfile::Step {
    let shown: Vec<String> = labels.iter().map(|(name, value)| format!("{name}={value}")).collect();
    // Quote the labels, so that quotes and variables in them are taken literally.
    let quoted = |text: &str| format!("'{}'", text.replace('\'', "'\"'\"'"));
    let labels = labels.iter().map(|(name, value)| (quoted(name), quoted(value))).collect();
    dockerfile::Step { line: 0, text: format!("LABEL {}", shown.join(" ")), command: Command::Label(labels) }
}

/// Drops all steps after the target stage, which is given by its name or number.
fn truncate_to_target(file: &mut Dockerfile, target: &str) -> Result<()> {
    if target.is_empty() {
        return Ok(());
    }

    let mut stage_names = Vec::new();
    let mut stage_starts = Vec::new();
    for (index, step) in file.steps.iter().enumerate() {
        if let Command::From { name, .. } = &step.command {
            stage_names.push(name.as_deref());
            stage_starts.push(index);
        }
    }

    let is_target = |stage: &usize| stage_names[*stage] == Some(target) || stage.to_string() == target;
    let Some(target_stage) = (0..stage_names.len()).find(is_target) else {
        return Err(Error::new(Kind::InvalidArgument, format!("failed to reach build target {target} in Dockerfile")));
    };
    if let Some(&next_stage_start) = stage_starts.get(target_stage + 1) {
        file.steps.truncate(next_stage_start);
    }
    Ok(())
}

impl Build {
    /// Sets the network mode for `RUN`, which is `bridge` by default, and additional entries for its `/etc/hosts`.
    #[must_use]
    pub fn on_network(self, mode: String, extra_hosts: Vec<HostEntry>) -> Self {
        Self { network_mode: mode, extra_hosts, ..self }
    }

    /// Runs the build and returns the image ID. Intermediate images are removed afterwards. If the build succeeds or a
    /// `RUN` command fails, the last image of each stage is kept.
    pub async fn run(mut self) -> std::result::Result<String, BuildError> {
        let done = self.build().await;
        let kept = match &done {
            Ok((_, kept)) => kept.clone(),
            Err(BuildError { code: Some(_), .. }) => self.last_image_of_each_stage(),
            Err(_) => Vec::new(),
        };

        for id in self.stored.iter().rev() {
            self.engine.release_image(id, kept.contains(id));
        }
        match &done {
            Ok(_) => self.engine.remove_superseded_images(&kept),
            Err(_) => lock(&self.engine.inner.unfinished).extend(kept),
        }
        done.map(|(id, _)| id)
    }

    fn last_image_of_each_stage(&self) -> Vec<String> {
        let ends = self.stage_starts.iter().skip(1).copied().chain([self.stored.len()]);
        let stages = self.stage_starts.iter().copied().zip(ends);
        stages.filter_map(|(begin, end)| self.stored.get(begin..end)?.last().cloned()).collect()
    }

    async fn print(&self, text: impl Into<String>) -> std::result::Result<(), BuildError> {
        match self.request.quiet {
            true => Ok(()),
            false => self.line(json!({ "stream": text.into() })).await,
        }
    }

    async fn line(&self, line: Value) -> std::result::Result<(), BuildError> {
        self.output.send(line).await.map_err(|_| "the build was cancelled".to_owned().into())
    }

    /// Runs the Dockerfile's steps in order, and returns the finished stages.
    async fn run_steps(&mut self) -> std::result::Result<Vec<Stage>, BuildError> {
        let steps = std::mem::take(&mut self.file.steps);
        let mut stages: Vec<Stage> = Vec::new();
        let mut global_args = platform_arguments();
        let mut arguments = BTreeMap::new();

        for (number, step) in steps.iter().enumerate() {
            self.print(format!("Step {}/{} : {}\n", number + 1, steps.len(), step.text)).await?;
            match &step.command {
                Command::From { image, name } => {
                    let mut draft = self.base(image, &stages, &global_args).await?;
                    let is_scratch = draft.is_scratch();
                    self.stage_starts.push(self.stored.len());
                    arguments.clear();
                    self.run_triggers(&mut draft, &stages, &global_args, &mut arguments).await?;
                    self.print(if is_scratch { " ---> \n".to_owned() } else { arrow(&draft) }).await?;
                    stages.push(Stage { name: name.clone(), draft });
                }
                // An argument before the first `FROM` is global.
                Command::Arg(pairs) if stages.is_empty() => {
                    for (name, default) in pairs {
                        let known = |name: &str| global_args.get(name).cloned();
                        let value = self.argument(name, default.as_deref(), &known)?;
                        global_args.extend(value.map(|value| (name.clone(), value)));
                    }
                }
                command => {
                    let Some((stage, before)) = stages.split_last_mut() else { continue };
                    self.step(&mut stage.draft, command, before, &global_args, &mut arguments).await?;
                    self.print(arrow(&stage.draft)).await?;
                }
            }
        }
        Ok(stages)
    }

    /// Builds and tags the image. Returns its ID and the images to keep. The last image of each stage is kept for the
    /// build cache.
    async fn build(&mut self) -> std::result::Result<(String, Vec<String>), BuildError> {
        let stages = self.run_steps().await?;

        let unused: Vec<&str> =
            self.request.arguments.keys().filter(|name| !self.used.contains(*name)).map(String::as_str).collect();
        if !unused.is_empty() {
            self.print(format!("[Warning] One or more build-args {unused:?} were not consumed\n")).await?;
        }

        let Some((last, before)) = stages.split_last() else {
            return Err("no build stage in current context".to_owned().into());
        };
        if last.draft.is_scratch() {
            return Err("No image was generated. Is your Dockerfile empty?".to_owned().into());
        }

        let mut kept = Vec::new();
        for stage in before.iter().filter(|stage| !stage.draft.history.is_empty()) {
            kept.push(self.store(&stage.draft)?);
        }
        let id = self.store(&last.draft)?;
        kept.push(id.clone());

        if !self.request.quiet {
            self.line(json!({"aux": {"ID": id}})).await?;
        }
        self.print(format!("Successfully built {}\n", short(&id))).await?;
        for name in self.request.names.clone() {
            let name = name.familiar();
            self.engine.runtime().tag_image(&id, &name)?;
            self.print(format!("Successfully tagged {name}\n")).await?;
        }
        Ok((id, kept))
    }

    /// Resolves the base of a stage: an earlier stage, an image, or `scratch`.
    async fn base(
        &self,
        image: &str,
        stages: &[Stage],
        global_args: &BTreeMap<String, String>,
    ) -> std::result::Result<Draft, BuildError> {
        let name = dockerfile::expand_word(image, self.file.escape, &|name| global_args.get(name).cloned())?;
        if name.trim().is_empty() {
            return Err(format!("base name ({image}) should not be blank").into());
        }
        if name == "scratch" {
            return Ok(Draft::default());
        }
        if let Some(stage) = stages.iter().find(|stage| stage.name.as_deref() == Some(name.to_lowercase().as_str())) {
            return Ok(stage.draft.clone());
        }
        Ok(self.image(&name).await?)
    }

    /// Runs the base image's `ONBUILD` triggers.
    async fn run_triggers(
        &mut self,
        draft: &mut Draft,
        before: &[Stage],
        global_args: &BTreeMap<String, String>,
        arguments: &mut BTreeMap<String, String>,
    ) -> std::result::Result<(), BuildError> {
        let triggers = draft.settings.take_triggers();
        let plural = match triggers.len() {
            0 => return Ok(()),
            1 => "",
            _ => "s",
        };
        self.print(format!("# Executing {} build trigger{plural}\n", triggers.len())).await?;
        for text in triggers {
            self.step(draft, &dockerfile::parse_trigger(&text)?, before, global_args, arguments).await?;
        }
        Ok(())
    }

    /// Starts a draft image on top of the named image, which is pulled first if necessary.
    async fn image(&self, name: &str) -> Result<Draft> {
        let images = self.engine.runtime().images();
        let is_local = || images.resolve(name).is_ok_and(|found| !images.has_lost_layers(&found));
        if let Ok(image) = ImageReference::tagged(name)
            && !is_builtin(&image)
            && (self.request.pull || !is_local())
        {
            let login = self.request.logins.get(&image.domain).cloned();
            let progress = if self.request.quiet { Progress::default() } else { Progress::to(self.output.clone()) };
            self.engine.pull(&image, login, "", &progress).await?;
        }
        Ok(Draft::based_on(&*images.resolve(name)?))
    }

    /// Returns a build argument's value from the request, falling back to the Dockerfile's default.
    fn argument(
        &mut self,
        name: &str,
        default: Option<&str>,
        known: &dyn Fn(&str) -> Option<String>,
    ) -> std::result::Result<Option<String>, BuildError> {
        self.used.insert(name.to_owned());
        if let Some(value) = self.request.arguments.get(name) {
            return Ok(Some(value.clone()));
        }
        Ok(default.map(|default| dockerfile::expand_word(default, self.file.escape, known)).transpose()?)
    }

    /// Stores a draft as an image, so that containers can be created from it.
    fn store(&mut self, draft: &Draft) -> Result<String> {
        let import = self.engine.runtime().images().begin_import()?;
        self.store_with(import, draft)
    }

    /// Like `store`, but also moves the draft image's new layers from `import` into the image store.
    fn store_with(&mut self, import: ImageImport, draft: &Draft) -> Result<String> {
        let id = draft.id();
        let mut in_progress = lock(&self.engine.inner.in_progress);
        if !in_progress.contains_key(&id) {
            if self.engine.runtime().images().resolve(&id).is_ok() {
                return Ok(id);
            }
            self.engine.store_image(import, draft, None)?;
        }
        *in_progress.entry(id.clone()).or_default() += 1;
        self.stored.push(id.clone());
        Ok(id)
    }
}

impl Engine {
    /// Removes containers left behind by builds that were running when the daemon stopped.
    pub(super) async fn clean_up_builds(&self) {
        let left = self.inner.runtime.list().into_iter().filter(|one| one.labels.contains_key(LABEL));
        for container in left {
            if let Err(error) = self.inner.runtime.remove(&container.id, true).await {
                tracing::warn!(container = %container.id, "failed to remove a container from an interrupted build: {error}");
            }
        }
    }

    /// Returns whether an image is an intermediate image of a running build.
    pub fn is_used_by_build(&self, image: &str) -> bool {
        lock(&self.inner.in_progress).contains_key(image)
    }

    /// Removes images that failed builds left behind, once a successful build has replaced them. A leftover image is
    /// replaced if its steps are the first steps of one of `images`.
    fn remove_superseded_images(&self, images: &[String]) {
        let store = self.inner.runtime.images();
        let newer = images.iter().filter_map(|id| store.resolve(id).ok());
        let newer: Vec<Draft> = newer.map(|image| Draft::based_on(&image)).collect();
        lock(&self.inner.unfinished).retain(|id| {
            let Ok(old) = store.inspect(id) else { return false };

            let draft = Draft::based_on(&old.image);
            let is_part =
                |image: &Draft| image.history.starts_with(&draft.history) && image.layers.starts_with(&draft.layers);
            let superseded = old.tags.is_empty() && !images.contains(id) && newer.iter().any(is_part);
            // Removal fails if a container now uses the image. In that case, the image stays in the `unfinished` set.
            !(superseded && self.inner.runtime.remove_image(id, false).is_ok())
        });
    }

    /// Releases a build's reference to an intermediate image. The image is removed unless `keep` is set or another
    /// build needs it.
    fn release_image(&self, id: &str, keep: bool) {
        let mut in_progress = lock(&self.inner.in_progress);
        let Some(builds) = in_progress.get_mut(id) else { return };
        *builds -= 1;
        if *builds > 0 && !keep {
            return;
        }

        in_progress.remove(id);
        let images = self.inner.runtime.images();
        // Don't remove an image that has been tagged since the build stored it.
        if !keep
            && images.inspect(id).is_ok_and(|image| image.tags.is_empty())
            && let Err(error) = images.remove(id, false, &BTreeMap::new())
        {
            tracing::warn!("failed to remove an intermediate build image: {error}");
        }
    }
}

fn short(id: &str) -> &str {
    id.strip_prefix("sha256:").and_then(|digits| digits.get(..12)).unwrap_or(id)
}

fn arrow(draft: &Draft) -> String {
    format!(" ---> {}\n", short(&draft.id()))
}

/// Returns the global build arguments that BuildKit predefines, such as `TARGETARCH`. Every build is for this machine.
fn platform_arguments() -> BTreeMap<String, String> {
    let architecture = container_runtime::image::architecture();
    let platform = format!("linux/{architecture}");

    let mut arguments = BTreeMap::new();
    for side in ["BUILD", "TARGET"] {
        for (name, value) in [("PLATFORM", &*platform), ("OS", "linux"), ("ARCH", architecture), ("VARIANT", "")] {
            arguments.insert(format!("{side}{name}"), value.to_owned());
        }
    }
    arguments
}
