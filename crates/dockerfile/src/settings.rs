//! Applies Dockerfile instructions to an image configuration. The configuration is stored as raw JSON so that unknown
//! fields are preserved.

use serde_json::{Map, Value, json};

use crate::InstructionError;
use crate::parse::{Call, Command, single};
use crate::words::expand_word;

/// An image configuration, which `docker inspect` shows as `Config`.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Settings {
    config: Map<String, Value>,
    /// Whether the Dockerfile has set `CMD`. If so, a later `ENTRYPOINT` instruction doesn't clear the command.
    has_command: bool,
}

/// Looks up the value of a build argument.
type Arguments<'a> = &'a dyn Fn(&str) -> Option<String>;

/// Expands the variables in a word.
type Expand<'a> = &'a dyn Fn(&str) -> Result<String, InstructionError>;

impl Settings {
    /// Creates settings from the configuration of a base image. Pass `Null` if there is no base image.
    pub fn new(config: Value) -> Self {
        let config = match config {
            Value::Object(config) => config,
            _ => Map::new(),
        };
        Self { config, has_command: false }
    }

    /// Returns the configuration without its empty fields.
    pub fn config(&self) -> Value {
        let is_set = |value: &Value| !matches!(value, Value::Null) && *value != json!("") && *value != json!([]);
        let set = self.config.iter().filter(|(_, value)| is_set(value));
        Value::Object(set.map(|(key, value)| (key.clone(), value.clone())).collect())
    }

    fn texts(&self, key: &str) -> Vec<String> {
        let list = self.config.get(key).and_then(Value::as_array).map_or(&[][..], Vec::as_slice);
        list.iter().filter_map(|text| text.as_str().map(str::to_owned)).collect()
    }

    fn text(&self, key: &str) -> &str {
        self.config.get(key).and_then(Value::as_str).unwrap_or_default()
    }

    /// Returns the value of an environment variable.
    pub fn variable(&self, name: &str) -> Option<String> {
        let env = self.texts("Env");
        let (_, value) = env.iter().filter_map(|entry| entry.split_once('=')).find(|(known, _)| *known == name)?;
        Some(value.to_owned())
    }

    /// Returns the absolute path of the working directory.
    pub fn folder(&self) -> &str {
        match self.text("WorkingDir") {
            "" => "/",
            folder => folder,
        }
    }

    /// Removes and returns the `ONBUILD` triggers.
    pub fn take_triggers(&mut self) -> Vec<String> {
        let triggers = self.texts("OnBuild");
        self.config.remove("OnBuild");
        triggers
    }

    /// Returns the program and arguments of a command. A command in shell form is passed as an argument to the current
    /// `SHELL`.
    pub fn program(&self, call: &Call) -> Vec<String> {
        match call {
            Call::Program(words) => words.clone(),
            Call::Line(line) => {
                let mut shell = self.texts("Shell");
                if shell.is_empty() {
                    shell = vec!["/bin/sh".into(), "-c".into()];
                }
                shell.push(line.clone());
                shell
            }
        }
    }

    /// Applies an instruction that changes only the configuration, and returns its entry for the image history.
    ///
    /// Returns `None` for `FROM`, `RUN`, `COPY`, `ADD` and `ARG`, which the caller must handle.
    ///
    /// # Errors
    /// Returns Docker's error message if an argument is invalid.
    pub fn apply_command(
        &mut self,
        command: &Command,
        escape: char,
        arguments: Arguments<'_>,
    ) -> Result<Option<String>, InstructionError> {
        // Variables have the values from before this instruction, even if it changes them.
        let before = self.clone();
        let value = |name: &str| before.variable(name).or_else(|| arguments(name));
        let expand = |text: &str| expand_word(text, escape, &value);

        let history = match command {
            Command::From { .. } | Command::Arg(_) | Command::Copy(_) | Command::Run(_) => return Ok(None),
            Command::Env(pairs) => self.set_env(pairs, &expand)?,
            Command::Label(pairs) => self.set_labels(pairs, &expand)?,
            Command::Expose(ports) => self.expose(ports, &expand)?,
            Command::Volume(paths) => self.add_volumes(paths, &expand)?,
            Command::Cmd(call) => {
                self.has_command = true;
                let words = self.program(call);
                self.config.insert("Cmd".into(), json!(words));
                format!("CMD {}", quoted(&words))
            }
            Command::Entrypoint(call) => {
                let words = self.program(call);
                self.config.insert("Entrypoint".into(), json!(words));
                if !self.has_command {
                    // Clear the inherited `Cmd`, because it was meant for the base image's entrypoint.
                    self.config.remove("Cmd");
                }
                format!("ENTRYPOINT {}", quoted(&words))
            }
            Command::Workdir(folder) => {
                let folder = joined(self.folder(), &expand(folder)?);
                self.config.insert("WorkingDir".into(), json!(folder));
                format!("WORKDIR {folder}")
            }
            Command::User(user) => {
                let user = expand(user)?;
                self.config.insert("User".into(), json!(user));
                format!("USER {user}")
            }
            Command::StopSignal(signal) => {
                let signal = expand(signal)?;
                self.config.insert("StopSignal".into(), json!(signal));
                format!("STOPSIGNAL {signal}")
            }
            Command::Shell(shell) => {
                self.config.insert("Shell".into(), json!(shell));
                format!("SHELL [{}]", shell.join(" "))
            }
            Command::Healthcheck(check) => {
                self.config.insert("Healthcheck".into(), check.clone());
                format!("HEALTHCHECK {check}")
            }
            Command::Maintainer(author) => format!("MAINTAINER {author}"),
            Command::OnBuild(text) => {
                let mut triggers = self.texts("OnBuild");
                triggers.push(text.clone());
                self.config.insert("OnBuild".into(), json!(triggers));
                format!("ONBUILD {text}")
            }
        };
        Ok(Some(history))
    }

    fn set_env(&mut self, pairs: &[(String, String)], expand: Expand<'_>) -> Result<String, InstructionError> {
        let mut env = self.texts("Env");
        let mut history = Vec::new();
        for (name, value) in pairs {
            let name = expand(name)?;
            let entry = format!("{name}={}", expand(value)?);
            match env.iter_mut().find(|known| known.split('=').next() == Some(&name)) {
                Some(known) => known.clone_from(&entry),
                None => env.push(entry.clone()),
            }
            history.push(entry);
        }
        self.config.insert("Env".into(), json!(env));
        Ok(format!("ENV {}", history.join(" ")))
    }

    fn set_labels(&mut self, pairs: &[(String, String)], expand: Expand<'_>) -> Result<String, InstructionError> {
        let mut history = Vec::new();
        for (name, value) in pairs {
            let name = expand(name)?;
            let value = expand(value)?;
            history.push(format!("{name}={value}"));
            self.object("Labels").insert(name, json!(value));
        }
        Ok(format!("LABEL {}", history.join(" ")))
    }

    fn expose(&mut self, words: &[String], expand: Expand<'_>) -> Result<String, InstructionError> {
        let words: Vec<String> = words.iter().map(|word| expand(word)).collect::<Result<_, _>>()?;
        for ports in words.iter().flat_map(|word| word.split_whitespace()) {
            for port in range(ports)? {
                self.object("ExposedPorts").insert(port, json!({}));
            }
        }
        Ok(format!("EXPOSE {}", words.join(" ")))
    }

    fn add_volumes(&mut self, paths: &[String], expand: Expand<'_>) -> Result<String, InstructionError> {
        let paths: Vec<String> = paths.iter().map(|path| expand(path)).collect::<Result<_, _>>()?;
        for path in &paths {
            if path.trim().is_empty() {
                return Err(InstructionError::EmptyVolume);
            }
            self.object("Volumes").insert(path.clone(), json!({}));
        }
        Ok(format!("VOLUME [{}]", paths.join(" ")))
    }

    /// Applies an instruction given to `docker commit --change`.
    ///
    /// # Errors
    /// Returns Docker's error message if the instruction is invalid or not allowed.
    pub fn apply_change(&mut self, text: &str) -> Result<(), InstructionError> {
        let word = text.split_whitespace().next().unwrap_or_default().to_lowercase();
        let allowed = [
            "cmd",
            "entrypoint",
            "env",
            "expose",
            "healthcheck",
            "label",
            "onbuild",
            "stopsignal",
            "user",
            "volume",
            "workdir",
        ];
        if !allowed.contains(&word.as_str()) {
            return Err(InstructionError::ForbiddenChange(word));
        }

        let command = single(text)?;
        self.apply_command(&command, '\\', &|_| None).map(drop)
    }

    fn object(&mut self, key: &str) -> &mut Map<String, Value> {
        let slot = self.config.entry(key).or_insert_with(|| json!({}));
        if !slot.is_object() {
            *slot = json!({});
        }
        match slot {
            Value::Object(map) => map,
            _ => unreachable!("the value was replaced with an object above"),
        }
    }
}

/// Formats a list as `docker history` shows it.
fn quoted(words: &[String]) -> String {
    format!("[{}]", words.iter().map(|word| format!("{word:?}")).collect::<Vec<_>>().join(" "))
}

/// Resolves `path` against `folder` and removes `.` and `..` components.
pub fn joined(folder: &str, path: &str) -> String {
    let folder = if path.starts_with('/') { "" } else { folder };
    let mut parts = Vec::new();
    for part in folder.split('/').chain(path.split('/')) {
        match part {
            "" | "." => {}
            ".." => drop(parts.pop()),
            part => parts.push(part),
        }
    }
    format!("/{}", parts.join("/"))
}

/// Expands a port or port range such as `80`, `53/udp` or `8000-8010`.
fn range(text: &str) -> Result<Vec<String>, InstructionError> {
    let (ports, protocol) = text.split_once('/').unwrap_or((text, "tcp"));
    let protocol = protocol.to_lowercase();
    let (first, last) = ports.split_once('-').unwrap_or((ports, ports));

    let invalid = || InstructionError::InvalidPort(text.to_owned());
    let first: u16 = first.parse().map_err(|_| invalid())?;
    let last: u16 = last.parse().map_err(|_| invalid())?;
    if first > last || !["tcp", "udp", "sctp"].contains(&protocol.as_str()) {
        return Err(invalid());
    }
    Ok((first..=last).map(|port| format!("{port}/{protocol}")).collect())
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;
    use crate::parse;

    fn built(base: Value, text: &str) -> Value {
        let file = parse(&format!("FROM x\n{text}"), "Dockerfile").unwrap();
        let mut settings = Settings::new(base);
        for step in &file.steps {
            settings.apply(&step.command, file.escape, &|name| (name == "V").then(|| "1.0".into())).unwrap();
        }
        settings.config()
    }

    #[test]
    fn instructions_override_the_base_config() {
        let base = json!({"Env": ["PATH=/bin", "A=old"], "Cmd": ["a"], "WorkingDir": "/app", "Own": 1, "User": ""});
        let text = "ENV A=new B=$A C=${V}\nWORKDIR ../srv/$B\nEXPOSE 80 90-91/udp\nLABEL a=\"b c\" d=e\nUSER me\nVOLUME /v\n\
                    HEALTHCHECK --interval=1m30s --retries=2 CMD curl x\nENTRYPOINT [\"/run\", \"$A\"]\n";
        let expected = json!({
            "Env": ["PATH=/bin", "A=new", "B=old", "C=1.0"], "WorkingDir": "/srv/old", "Own": 1, "User": "me",
            "ExposedPorts": {"80/tcp": {}, "90/udp": {}, "91/udp": {}}, "Labels": {"a": "b c", "d": "e"}, "Volumes": {"/v": {}},
            "Healthcheck": {"Test": ["CMD-SHELL", "curl x"], "Interval": 90_000_000_000_i64, "Retries": 2},
            "Entrypoint": ["/run", "$A"],
        });
        assert_eq!(built(base, text), expected);
        assert_eq!(built(json!({}), "CMD b\nENTRYPOINT [\"a\"]")["Cmd"], json!(["/bin/sh", "-c", "b"]));
        assert_eq!(built(json!({}), "SHELL [\"/bin/ash\", \"-e\"]\nCMD b")["Cmd"], json!(["/bin/ash", "-e", "b"]));
    }

    #[test]
    fn commit_accepts_only_config_instructions() {
        let mut settings = Settings::default();
        settings.change("CMD [\"a\", \"b\"]").unwrap();
        assert_eq!(settings.config(), json!({"Cmd": ["a", "b"]}));
        assert_eq!(settings.change("RUN x").unwrap_err(), "run is not a valid change command");
        assert!(settings.change("ENV X=y z").unwrap_err().contains("can't find = in \"z\""));
        assert!(settings.change("EXPOSE x").unwrap_err().contains("invalid containerPort: x"));
    }
}
