//! The built book, held in memory with the lab scripts injected into each page. Requests are served only from this map,
//! so a request path never reaches the file system.

use std::collections::BTreeMap;
use std::path::Path;
use std::{fs, io};

use hyper::body::Bytes;

/// The pages that get no lab scripts: the sidebar and the print view.
const PLAIN: [&str; 2] = ["toc.html", "print.html"];
/// The directory in which the front end is served.
const LIVE: &str = "live";
/// The part of the front end that only the marking page loads.
const MARKING: &str = "marking/";
/// The front end's scripts and style sheets, by their paths in `src/page`.
static PAGE: &[(&str, &str)] = include!(concat!(env!("OUT_DIR"), "/page.rs"));

/// The book's files, by path.
#[derive(Default)]
pub struct Files(BTreeMap<String, Bytes>);

impl Files {
    /// Reads a built book.
    pub fn read(book: &Path) -> io::Result<Self> {
        let mut files = BTreeMap::new();
        for (path, bytes) in read_tree(book)? {
            let bytes = inject_scripts(&path, bytes, LIVE, None);
            files.insert(path, bytes.into());
        }
        files.extend(front_end().map(|(path, text)| (format!("{LIVE}/{path}"), Bytes::from_static(text.as_bytes()))));
        Ok(Self(files))
    }

    /// Tells the pages that they belong to a hosted class.
    #[must_use]
    pub fn hosted(mut self) -> Self {
        for (_, page) in self.0.iter_mut().filter(|(path, _)| path.ends_with(".html")) {
            *page = String::from_utf8_lossy(page).replacen("<html", "<html data-hosted", 1).into();
        }
        self
    }

    /// Leaves only the workbench, on a first page without its text.
    #[must_use]
    pub fn without_book(mut self) -> Self {
        let is_asset =
            |path: &str| [".css", ".woff2"].iter().any(|end| path.ends_with(end)) || path.starts_with("favicon");
        let is_script = |path: &str| path.ends_with(".js") && !path.starts_with("search") && !path.starts_with("toc");
        let first = String::from_utf8_lossy(&self.0.remove("index.html").unwrap_or_default()).into_owned();
        self.0.retain(|path, _| path.starts_with(&format!("{LIVE}/")) || is_asset(path) || is_script(path));

        if let Some(((head, _), (_, tail))) = first.split_once("<main>").zip(first.rsplit_once("</main>")) {
            let head = head.replacen("<html", "<html data-without-book", 1);
            self.0.insert("index.html".to_owned(), format!("{head}<main></main>{tail}").into());
        }
        self
    }

    /// Returns the marking page.
    pub(crate) fn for_marking() -> Self {
        let imports = web_libraries::IMPORT_MAP.replace("\"./", &format!("\"./{LIVE}/lib/"));
        let mut page = format!(
            r#"<!doctype html><html lang="en"><meta charset="utf-8"><meta name="viewport" content="width=device-width">
<title>Marking</title><link rel="icon" href="data:,"><script type="importmap">{imports}</script>
<script type="module" src="{LIVE}/{MARKING}main.js"></script>"#
        );
        let of_libraries =
            all_parts().map(|(path, _)| path).filter(|path| path.starts_with("lib/") && path.ends_with(".css"));
        for sheet in of_libraries.chain(["workbench/workbench.css".to_owned(), format!("{MARKING}marking.css")]) {
            page += &format!(r#"<link rel="stylesheet" href="{LIVE}/{sheet}">"#);
        }

        let parts = all_parts().map(|(path, text)| (format!("{LIVE}/{path}"), Bytes::from_static(text.as_bytes())));
        Self(parts.chain([("index.html".to_owned(), page.into())]).collect())
    }

    /// Returns a file's media type and contents.
    pub fn get(&self, path: &str) -> Option<(&'static str, Bytes)> {
        let path = if path.is_empty() { "index.html" } else { path };
        Some((kind(path), self.0.get(path)?.clone()))
    }
}

/// Reads the regular files below a directory, by their relative paths.
pub fn read_tree(root: &Path) -> io::Result<BTreeMap<String, Vec<u8>>> {
    let mut files = BTreeMap::new();
    for entry in walkdir::WalkDir::new(root) {
        let entry = entry?;
        // Following a link could publish a file from anywhere on this machine.
        if entry.file_type().is_symlink() && entry.depth() > 0 {
            return Err(io::Error::other(format!(
                "{} is a symbolic link; replace it with a copy",
                entry.path().display()
            )));
        }

        let name = entry.path().strip_prefix(root).ok().and_then(Path::to_str);
        if let Some(name) = name.filter(|_| entry.file_type().is_file()) {
            files.insert(name.to_owned(), fs::read(entry.path())?);
        }
    }
    Ok(files)
}

/// Returns the files that turn a book into the workbench, with their paths in the front end's directory.
pub fn front_end() -> impl Iterator<Item = (String, &'static str)> {
    all_parts().filter(|(path, _)| !path.starts_with(MARKING))
}

fn all_parts() -> impl Iterator<Item = (String, &'static str)> {
    let libraries = web_libraries::FILES.iter().chain(&[("LICENSES", web_libraries::LICENCES)]);
    let libraries = libraries.map(|(path, text)| (format!("lib/{path}"), *text));
    libraries.chain(PAGE.iter().map(|(path, text)| ((*path).to_owned(), *text)))
}

/// Makes a page of the book load the front end from `directory`, and returns any other file unchanged. Only the online
/// book has an `edition`.
pub fn inject_scripts(path: &str, page: Vec<u8>, directory: &str, edition: Option<&str>) -> Vec<u8> {
    let is_page = path.ends_with(".html") && !PLAIN.contains(&path);
    let Some(text) = std::str::from_utf8(&page).ok().filter(|_| is_page) else { return page };
    let root = format!("./{}{directory}/", "../".repeat(path.matches('/').count()));

    let mut head = edition.map(|id| format!(r#"<meta name="swarmlab-edition" content="{id}">"#)).unwrap_or_default();
    if text.contains(r#"<section class="lab-step"#) {
        head += r#"<meta name="swarmlab-steps">"#;
    }
    for (sheet, _) in front_end().filter(|(path, _)| path.ends_with(".css")) {
        head += &format!(r#"<link rel="stylesheet" href="{root}{sheet}">"#);
    }

    let imports = web_libraries::IMPORT_MAP.replace("\"./", &format!("\"{root}lib/"));
    head += &format!(r#"<script type="importmap">{imports}</script>"#);
    head += &format!(r#"<script type="module" src="{root}main.js"></script><script src="{root}old.js"></script>"#);
    text.replacen("</head>", &format!("{head}</head>"), 1).into_bytes()
}

fn kind(path: &str) -> &'static str {
    match path.rsplit('.').next().unwrap_or_default() {
        "html" => "text/html; charset=utf-8",
        "js" => "text/javascript; charset=utf-8",
        "css" => "text/css; charset=utf-8",
        "json" => "application/json",
        "svg" => "image/svg+xml",
        "png" => "image/png",
        "woff2" => "font/woff2",
        "ico" => "image/x-icon",
        _ => "text/plain; charset=utf-8",
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn pages_get_scripts_and_other_paths_are_not_served() {
        let book = tempfile::tempdir().unwrap();
        fs::create_dir(book.path().join("images")).unwrap();
        for (name, text) in [("index.html", "<head></head>"), ("toc.html", "<head></head>"), ("images/a.svg", "<svg/>")]
        {
            fs::write(book.path().join(name), text).unwrap();
        }
        let files = Files::read(book.path()).unwrap();
        assert!(String::from_utf8(files.get("").unwrap().1.to_vec()).unwrap().contains("live/main.js"));
        assert_eq!(files.get("toc.html").unwrap().1, "<head></head>");
        assert_eq!(files.get("images/a.svg").unwrap().0, "image/svg+xml");
        assert!(files.get("live/terminal/view.js").is_some());
        assert!(files.get("../index.html").is_none() && files.get("images").is_none());
    }
}
