//! Explains why a service's tasks don't start, or don't stay up.

use serde_json::Value;

use super::{Finding, listed};
use crate::object::service::{command, image, is_current, mode, running, secrets_and_configs, texts};
use crate::object::snapshot::{Responses, hostname, name, text};

/// The starts of the options of `docker service create` that beginners use, and that a program rarely has.
const SERVICE_OPTIONS: [&str; 10] = [
    "--name",
    "--replicas",
    "--publish",
    "--constraint",
    "--network",
    "--mount",
    "--secret",
    "--restart-condition",
    "--update-",
    "--detach",
];
/// How much of a task's error or log is quoted, in characters.
const MAX_QUOTED: usize = 200;

/// Finds an option of `docker service create` that was written after the image.
pub(super) fn misplaced_option(service: &Value) -> Option<Finding> {
    let mut arguments = texts(service, "/Spec/TaskTemplate/ContainerSpec/Args").enumerate();
    let is_option = |(index, word): &(usize, &str)| {
        SERVICE_OPTIONS.iter().any(|option| word.starts_with(option))
            || (*index == 0 && ["-p", "-e", "--env", "--mode"].contains(word))
    };

    let (_, option) = arguments.find(is_option)?;
    Some(Finding::Cause(format!(
        "`{option}` comes after the image, so it became part of the container's command. Docker's options go before the image."
    )))
}

/// Returns the last line that a task has printed, given its ID.
type ReadLog<'a> = &'a dyn Fn(&str) -> Option<String>;

/// Explains the newest task that has the service's current settings, and is stuck or has ended for good.
pub(super) fn failing(snapshot: &Responses<'_>, service: &Value, read_log: ReadLog<'_>) -> Option<Finding> {
    let name = name(service);
    let tasks = snapshot.all("/tasks").filter(|task| task["ServiceID"] == service["ID"] && is_current(task, service));

    let is_stuck = |task: &&Value| text(task, "/Status/State") == "pending" && text(task, "/DesiredState") == "running";
    if let Some(error) = tasks.clone().filter(is_stuck).map(error_of).find(|error| !error.is_empty()) {
        return Some(Finding::Clue(format!("A task of `{name}` is pending: {error}.")));
    }

    // The history of a service that runs now is no longer the problem.
    if running(snapshot, service).into_iter().any(|task| is_current(task, service)) {
        return None;
    }
    let ended = tasks.filter(|task| matches!(text(task, "/Status/State"), "failed" | "rejected" | "complete"));
    let latest = ended.max_by_key(|task| text(task, "/Status/Timestamp"))?;
    let node = snapshot.all("/nodes").find(|node| node["ID"] == latest["NodeID"]).map_or("Its node", hostname);
    ended_task(service, latest, node, read_log)
}

/// Explains a rollback after a failure, which has also undone the settings that came with the update.
pub(super) fn rolled_back(snapshot: &Responses<'_>, service: &Value) -> Option<String> {
    text(service, "/UpdateStatus/State").strip_prefix("rollback")?;
    let tasks = snapshot.all("/tasks").filter(|task| task["ServiceID"] == service["ID"] && !is_current(task, service));
    let failed = tasks.filter(|task| matches!(text(task, "/Status/State"), "failed" | "rejected"));
    let latest = failed.max_by_key(|task| text(task, "/Status/Timestamp"))?;

    Some(format!(
        "The last update of `{}` was rolled back, with every setting in it. A task from `{}` had failed: {}.",
        name(service),
        image(&latest["Spec"]),
        error_of(latest)
    ))
}

fn ended_task(service: &Value, task: &Value, node: &str, read_log: ReadLog<'_>) -> Option<Finding> {
    let name = name(service);
    let error = text(task, "/Status/Err");
    let container = &task["Spec"]["ContainerSpec"];
    let program = texts(container, "/Command").chain(texts(container, "/Args")).next().unwrap_or_default();

    if error.contains("executable file not found") {
        return Some(Finding::Cause(match program.contains(' ') {
            true => format!(
                "`{name}` looks for a program called `{program}`, because the quotes made that one word. Leave them out."
            ),
            false => format!("`{name}` can't start, because its image has no program called `{program}`."),
        }));
    }
    if error.contains("No such image") {
        let image = image(&task["Spec"]);
        let looks_like_image = program.contains('/') && program.contains(':') && !program.starts_with(['/', '.']);
        return Some(Finding::Cause(match looks_like_image {
            true => format!(
                "Docker took `{image}` for the image of `{name}`, and `{program}` for its command. The first word that belongs \
                 to no option is the image, so look for a stray space or a missing `=`."
            ),
            false => format!(
                "`{name}` can't start, because there is no image `{image}`. `docker images` lists the names and tags."
            ),
        }));
    }

    let command: String = command(&task["Spec"]).chars().take(MAX_QUOTED).collect();
    let they_fail = match command.is_empty() {
        true => format!("The tasks of `{name}` fail"),
        false => format!("The tasks of `{name}` run `{command}`, and fail"),
    };

    // The last line of a program that was stopped says nothing about why.
    let has_given_up = text(task, "/Status/State") == "failed" && !error.contains("unhealthy");
    if let Some(line) = has_given_up.then(|| read_log(text(task, "/ID"))).flatten() {
        let line: String = line.chars().take(MAX_QUOTED).collect();
        let files = secrets_and_configs(&task["Spec"]);
        let secrets = match listed(texts(&files, "/secret_files").map(str::to_owned)).as_str() {
            "none" => String::new(),
            files => format!(" Its secrets and their files: {files}."),
        };
        return Some(Finding::Fact(format!("{they_fail}. The latest one printed \"{line}\".{secrets}")));
    }

    let is_restarted = matches!(text(service, "/Spec/TaskTemplate/RestartPolicy/Condition"), "" | "any");
    let logs = format!("`docker service logs {name}`");
    Some(Finding::Clue(match text(task, "/Status/State") {
        "complete" if !is_restarted || mode(service).ends_with("job") => return None,
        "complete" => format!(
            "The program of `{name}` exits, and its restart condition is `any`, so the swarm keeps replacing its task. {logs} \
             shows what it printed."
        ),
        "rejected" => format!("{node} rejects the tasks of `{name}`: {}.", error_of(task)),
        _ => format!("{they_fail} ({}). {logs} shows what the program printed.", error_of(task)),
    }))
}

/// Returns the first sentence of a task's error.
fn error_of(task: &Value) -> String {
    text(task, "/Status/Err").split(". ").next().unwrap_or_default().chars().take(MAX_QUOTED).collect()
}
