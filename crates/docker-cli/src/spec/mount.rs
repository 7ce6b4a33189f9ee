//! Parses `--mount` for containers and services.

use super::json::{child, object_mut, set, truth};
use crate::flags::{CsvError, parse_bool, parse_bytes, parse_csv};
use serde_json::{Value, json};

/// An invalid `--mount` value.
#[derive(Debug, thiserror::Error)]
pub(crate) enum MountError {
    #[error("type is required")]
    MissingType,
    #[error("target is required")]
    MissingTarget,
    #[error("option 'bind-recursive=writable' requires 'readonly' to be specified in conjunction")]
    WritableWithoutReadOnly,
    #[error("option 'bind-recursive=readonly' requires 'readonly' to be specified in conjunction")]
    RecursiveWithoutReadOnly,
    #[error("invalid value for {key}: {value}")]
    InvalidValue { key: String, value: String },
    #[error("unexpected key '{key}' in '{field}'")]
    UnknownKey { key: String, field: String },
    #[error("invalid field '{field}' must be a key=value pair")]
    NotAPair { field: String },
    #[error(
        "invalid value for bind-recursive: {value} (must be \"enabled\", \"disabled\", \"writable\", or \"readonly\")"
    )]
    Recursion { value: String },
    #[error("cannot mix '{name}-*' options with mount type '{kind}'")]
    MixedOptions { name: &'static str, kind: String },
    #[error(transparent)]
    Csv(#[from] CsvError),
}

/// Parses a `--mount` value into an Engine API mount.
pub(crate) fn parse_mount(text: &str) -> Result<Value, MountError> {
    let mut mount = Mount { kind: "volume".to_owned(), ..Mount::default() };
    for field in parse_csv(text)? {
        mount.add_field(&field)?;
    }
    mount.validate()?;
    mount.into_json()
}

/// The fields that have been read so far. The options of a mount type are null until a field sets one of them.
#[derive(Default)]
struct Mount {
    kind: String,
    common: Value,
    volume: Value,
    image: Value,
    bind: Value,
    tmpfs: Value,
}

impl Mount {
    fn add_field(&mut self, field: &str) -> Result<(), MountError> {
        let Some((key, value)) = field.split_once('=') else {
            return self.add_switch(field);
        };
        let key = key.to_lowercase();
        let invalid = || MountError::InvalidValue { key: key.clone(), value: value.to_owned() };
        let boolean = || parse_bool(value).map_err(|_| invalid());

        match key.as_str() {
            "type" => self.kind = value.to_lowercase(),
            "source" | "src" => set(&mut self.common, "Source", json!(absolute(value))),
            "target" | "dst" | "destination" => set(&mut self.common, "Target", json!(value)),
            "readonly" | "ro" => set(&mut self.common, "ReadOnly", json!(boolean()?)),
            "consistency" => set(&mut self.common, "Consistency", json!(value.to_lowercase())),

            "bind-propagation" => set(&mut self.bind, "Propagation", json!(value.to_lowercase())),
            "bind-nonrecursive" => set(&mut self.bind, "NonRecursive", json!(boolean()?)),
            "bind-recursive" => self.set_recursion(value)?,

            "volume-subpath" => set(&mut self.volume, "Subpath", json!(value)),
            "volume-nocopy" => set(&mut self.volume, "NoCopy", json!(boolean()?)),
            "volume-label" => add_pair(&mut self.volume, &["Labels"], value),
            "volume-driver" => set(child(&mut self.volume, "DriverConfig"), "Name", json!(value)),
            "volume-opt" => add_pair(&mut self.volume, &["DriverConfig", "Options"], value),

            "image-subpath" => set(&mut self.image, "Subpath", json!(value)),

            "tmpfs-size" => {
                let size = parse_bytes(value).map_err(|_| invalid())?;
                set(&mut self.tmpfs, "SizeBytes", json!(size));
            }
            "tmpfs-mode" => {
                let mode = u32::from_str_radix(value, 8).map_err(|_| invalid())?;
                set(&mut self.tmpfs, "Mode", json!(mode));
            }
            _ => return Err(MountError::UnknownKey { key, field: field.to_owned() }),
        }
        Ok(())
    }

    /// Adds a field that has no value.
    fn add_switch(&mut self, field: &str) -> Result<(), MountError> {
        match field.to_lowercase().as_str() {
            "readonly" | "ro" => set(&mut self.common, "ReadOnly", json!(true)),
            "volume-nocopy" => set(&mut self.volume, "NoCopy", json!(true)),
            "bind-nonrecursive" => set(&mut self.bind, "NonRecursive", json!(true)),
            _ => return Err(MountError::NotAPair { field: field.to_owned() }),
        }
        Ok(())
    }

    fn set_recursion(&mut self, value: &str) -> Result<(), MountError> {
        // Even the default, `enabled`, counts as a bind option.
        let bind = object_mut(&mut self.bind);
        let option = match value {
            "enabled" => return Ok(()),
            "disabled" => "NonRecursive",
            "writable" => "ReadOnlyNonRecursive",
            "readonly" => "ReadOnlyForceRecursive",
            _ => return Err(MountError::Recursion { value: value.to_owned() }),
        };
        bind.insert(option.to_owned(), json!(true));
        Ok(())
    }

    fn validate(&self) -> Result<(), MountError> {
        if self.kind.is_empty() {
            return Err(MountError::MissingType);
        }
        if self.common.get("Target").is_none() {
            return Err(MountError::MissingTarget);
        }

        let read_only = truth(&self.common, "ReadOnly");
        if truth(&self.bind, "ReadOnlyNonRecursive") && !read_only {
            return Err(MountError::WritableWithoutReadOnly);
        }
        if truth(&self.bind, "ReadOnlyForceRecursive") && !read_only {
            return Err(MountError::RecursiveWithoutReadOnly);
        }
        Ok(())
    }

    /// Builds the Engine API mount. Fails if there are options for another type of mount.
    fn into_json(self) -> Result<Value, MountError> {
        let Self { kind, mut common, mut volume, image, bind, tmpfs } = self;
        if !volume.is_null() {
            // The Docker CLI always sends a `DriverConfig`.
            child(&mut volume, "DriverConfig");
        }

        let mut mount = json!({ "Type": kind });
        object_mut(&mut mount).append(object_mut(&mut common));
        for (name, options, field) in [
            ("volume", volume, "VolumeOptions"),
            ("image", image, "ImageOptions"),
            ("bind", bind, "BindOptions"),
            ("tmpfs", tmpfs, "TmpfsOptions"),
        ] {
            if options.is_null() {
                continue;
            }
            if kind != name {
                return Err(MountError::MixedOptions { name, kind });
            }
            mount[field] = options;
        }
        Ok(mount)
    }
}

fn add_pair(object: &mut Value, path: &[&str], pair: &str) {
    let target = path.iter().fold(object, |object, key| child(object, key));
    let (key, value) = pair.split_once('=').unwrap_or((pair, ""));
    if !key.is_empty() {
        object_mut(target).insert(key.to_owned(), json!(value));
    }
}

/// Makes a mount's source path absolute if the path starts with a dot. The base is the working directory.
pub(super) fn absolute(path: &str) -> String {
    if !path.starts_with('.') {
        return path.to_owned();
    }
    match std::path::absolute(path) {
        Ok(path) => path.display().to_string(),
        Err(_) => path.to_owned(),
    }
}
