//! Generates stack files and compares `docker stack config` of this CLI with Docker's: both must refuse a file, or both
//! must print the same configuration. Needs Docker's CLI, but no engine.
//!
//! Each case takes one field of `full.yml` and gives it another value, another format version, or an override file.
//! `STACK_FILES=N` sets the number of cases, which are always the same for the same N.
#![allow(clippy::unwrap_used)]

use std::path::Path;
use std::process::Command;

use docker_cli::compose::{LoadOptions, decode, read_named, show};
use serde_json::{Value, json};

const VALUES: &str = r#"|~|true|False|yes|"true"|0|3|-1|3.0|1.5|1.10|1e3|0x1F|0o17|017|089|1_000|"3"|""|word|two words|0s|90s|1.5G
|$THREE|${YES}|${NOSUCH}|${NOSUCH:-2}|$$|"$"|2024-01-31|2024-01-31T10:00:00Z|2024-01-31 1:02:03.50|.inf|22:22|8000-8001:80-81/udp|c:/x|./x:/y:ro,rw
|[]|{}|[a]|[a, a]|[b=c, d]|[1]|[true]|[~]|[[a]]|[80, "80"]|{b: c}|{a: ""}|{a: ~}|{a: 1.50}|{a: true}|{1: a}|{a: [b]}|{x-a: b}|{front: ~}|{front: {}}
|!!str 3|!!int "3"|!reset []|!reset null|&a x|{a: b, a: c}|{<<: {a: x}, b: c}|{<<: [{a: x}, {a: y}]}|{<<: a}|*nosuch|'it''s'|"a\tb"|한글"#;

/// The fields for which zero means the same as no value. The clients differ in which of the two they print.
const ZERO_IS_ABSENT: &str =
    "soft hard nproc nofile kind value memory pids size target published max_failure_ratio max_replicas_per_node";

/// Whole files that use YAML's own features.
const FILES: [&str; 16] = [
    "",
    "# nothing\n",
    "---\nservices: {a: {image: a}}\n---\nbroken: [\n",
    "%YAML 1.1\n---\nservices: {a: {image: a}}\n...\n",
    "\u{feff}services:\r\n  a:\r\n    image: a\r\n    command: |\r\n      echo a\r\n      b\r\n",
    "services:\n\ta:\n\t\timage: a\n",
    "services:\n  a:\n    image: a\n   user: b\n",
    "x-base: &base\n  image: a\n  user: b\nservices:\n  a:\n    user: c\n    <<: *base\n",
    "x-a: &a {image: a}\nx-b: &b {user: b}\nservices:\n  a:\n    <<: *a\n    <<: *b\n",
    "services:\n  a:\n    image: a\n    command: [\n    x,\n    ]\n    working_dir: >-\n      a\n      b\n",
    "x-unused: ${NOSUCH:?needed}\nservices: {a: {image: a}}\n",
    "services: {'a b': {image: a}}\n",
    "services: {x-a: {image: a}}\nnetworks: {'a b': }\n",
    "version: 3.8\nservices: {a: {image: a}}\n",
    "version:\nservices: {a: {image: a}}\n",
    "services: {a: {image: \"a\u{1}\"}}\n",
];

fn variable(name: &str) -> Option<String> {
    [("THREE", "3"), ("YES", "yes"), ("HOME", "/home/ann")]
        .iter()
        .find(|(known, _)| *known == name)
        .map(|(_, value)| (*value).into())
}

/// Returns each field of `value` with its value, and a file that holds nothing else, in which `@` stands for the value.
fn fields(value: &Value, file: &str, found: &mut Vec<(String, String)>) {
    found.push((file.to_owned(), value.to_string()));
    for (name, field) in value.as_object().into_iter().flatten() {
        let required = match &**name {
            _ if value.get("type").is_some() && name != "type" => "type: volume, ",
            "soft" => "hard: 9, ",
            "hard" => "soft: 0, ",
            _ => "",
        };
        fields(field, &file.replace('@', &format!("{{{required}{name}: @ }}")), found);
    }
    for item in value.as_array().into_iter().flatten() {
        fields(item, &file.replace('@', "[@ ]"), found);
    }
}

/// A linear congruential generator, which gives the same cases on every machine.
struct Random(u64);

impl Random {
    fn below(&mut self, bound: usize) -> usize {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (self.0 >> 33) as usize % bound
    }
}

/// Returns the contents of the files of each case.
fn cases(count: usize) -> Vec<Vec<Vec<u8>>> {
    // Each field of `full.yml` gives a template file, in which `@` stands for the value, and a valid value.
    let mut all_fields = Vec::new();
    fields(&serde_saphyr::from_str(include_str!("full.yml")).unwrap(), "@", &mut all_fields);
    let values: Vec<&str> = VALUES.split('|').map(str::trim).collect();

    // A random case varies one field: in another version, overridden by a second file, or with another value.
    let mut cases = fixed_cases();
    let mut random = Random(1);
    while cases.len() < count {
        let (template, valid_value) = &all_fields[random.below(all_fields.len())];
        let other_value = values[random.below(values.len())];
        let valid = template.replace('@', valid_value);
        let other = template.replace('@', other_value);
        let files = match random.below(8) {
            0 => {
                let minor = random.below(15);
                let opening_with_version = format!("{{version: '3.{minor}', ");
                vec![valid.replacen('{', &opening_with_version, 1)]
            }
            1 => vec![valid.clone(), valid],
            2 | 3 => vec![valid, other],
            4 => vec![other, valid],
            _ => vec![other],
        };
        cases.push(files.into_iter().map(String::into_bytes).collect());
    }
    cases
}

/// Returns the cases that aren't random, each with one file: [`FILES`], both byte orders of UTF-16, and Latin-1.
fn fixed_cases() -> Vec<Vec<Vec<u8>>> {
    let mut files: Vec<Vec<u8>> = FILES.iter().map(|file| file.as_bytes().to_vec()).collect();
    let with_byte_order_mark = "\u{feff}services: {a: {image: a, user: 한}}";
    files.push(with_byte_order_mark.encode_utf16().flat_map(u16::to_le_bytes).collect());
    files.push(with_byte_order_mark.encode_utf16().flat_map(u16::to_be_bytes).collect());
    files.push(b"services: {a: {image: a, user: \xe9}}".to_vec());
    files.into_iter().map(|file| vec![file]).collect()
}

/// Parses a printed configuration, without the extension fields and the empty values that only Docker prints.
fn configuration(text: &str) -> Value {
    let options = serde_saphyr::options! { strict_booleans: true };
    let mut value = serde_saphyr::from_str_with_options(text, options).unwrap_or_else(|_| Value::from(text));
    tidy(&mut value);
    value
}

fn tidy(value: &mut Value) {
    match value {
        Value::Object(map) => {
            map.values_mut().for_each(tidy);
            let is_zero = |value: &Value| [json!(0.0), json!(""), json!("0"), json!("0s")].contains(value);
            map.retain(|name, value| !(ZERO_IS_ABSENT.split(' ').any(|field| field == name) && is_zero(value)));
            map.retain(|name, value| !name.starts_with("x-") && *value != json!({}) && *value != json!([]));
        }
        Value::Array(items) => items.iter_mut().for_each(tidy),
        Value::Number(number) => *value = number.as_f64().into(),
        // Docker garbles a number that stands where a host's address should be. The engine refuses both forms.
        Value::String(text) if text.contains(":%!s(") => {
            let host = text.split(':').next().unwrap();
            let number = text.rsplit('=').next().unwrap();
            *text = format!("{host}:{}", number.trim_end_matches(')'));
        }
        _ => {}
    }
}

fn docker(files: &[Vec<u8>], dir: &Path) -> Result<Value, String> {
    let mut command = Command::new("docker");
    command.env_clear().env("PATH", std::env::var_os("PATH").unwrap()).args(["stack", "config"]);
    command.envs(["THREE", "YES", "HOME"].map(|name| (name, variable(name).unwrap())));
    // `stack config` needs no engine, and this keeps it from looking for one.
    command.env("DOCKER_HOST", format!("unix://{}/none", dir.display()));
    for (number, file) in files.iter().enumerate() {
        let path = dir.join(format!("{number}.yml"));
        std::fs::write(&path, file).unwrap();
        command.arg("-c").arg(path);
    }
    let output = command.output().unwrap();
    let error = String::from_utf8_lossy(&output.stderr).lines().take(3).collect::<Vec<_>>().join(" ");
    output.status.success().then(|| configuration(&String::from_utf8_lossy(&output.stdout))).ok_or(error)
}

fn ours(files: &[Vec<u8>], dir: &Path) -> Result<Value, String> {
    let texts = files.iter().map(|file| decode(file.clone())).collect::<Result<Vec<_>, _>>()?;
    let named: Vec<(&str, &str)> = texts.iter().map(|text| ("-", text.as_str())).collect();
    let options = LoadOptions { variable: &variable, folder: dir.to_str().unwrap(), raw: false, warn: &|_| {} };
    let file =
        read_named(&named, &options, &|path| Err(format!("open {path}"))).map_err(|error| format!("{error:?}"))?;
    Ok(configuration(&show(&file)?))
}

#[test]
fn both_clients_refuse_the_same_files_and_read_the_others_alike() {
    if !test_skip::require_docker_cli() {
        return;
    }

    let count = std::env::var("STACK_FILES").map_or(400, |count| count.parse().unwrap());
    let dir = tempfile::tempdir().unwrap();
    let mut differences = Vec::new();
    let mut accepted = 0;
    for files in cases(count) {
        match (docker(&files, dir.path()), ours(&files, dir.path())) {
            (Err(_), Err(_)) => {}
            (Ok(theirs), Ok(ours)) if theirs == ours => accepted += 1,
            (theirs, ours) => {
                let files: Vec<_> = files.iter().map(|file| String::from_utf8_lossy(file)).collect();
                let theirs = theirs.map_or_else(|error| error, |value| value.to_string());
                let ours = ours.map_or_else(|error| error, |value| value.to_string());
                differences.push(format!("{files:?}\n  Docker: {theirs}\n  ours:   {ours}"));
            }
        }
    }

    assert!(differences.is_empty(), "{} of {count} cases differ:\n{}", differences.len(), differences.join("\n"));
    assert!((count / 5..count * 4 / 5).contains(&accepted), "both verdicts must be common: {accepted} of {count}");
}
