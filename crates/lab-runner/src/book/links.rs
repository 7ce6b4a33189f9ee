//! Finds broken links, images and anchors in a built book. External URLs are skipped, so that the check works offline.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Component, Path, PathBuf};
use std::{fs, io};

/// The result of a link check.
#[derive(Debug, Default)]
pub struct LinkReport {
    /// The number of HTML pages that were read.
    pub pages: usize,
    /// The number of links and images checked.
    pub links: usize,
    /// One entry per broken link, formatted as `page: link: reason`.
    pub broken: Vec<String>,
}

struct Page {
    ids: BTreeSet<String>,
    links: Vec<String>,
}

/// Checks the links in every HTML page under the directory `root`.
pub fn check(root: &Path) -> io::Result<LinkReport> {
    let mut pages = BTreeMap::new();
    read_pages(root, root, &mut pages)?;

    let mut report = LinkReport { pages: pages.len(), ..LinkReport::default() };
    for (path, page) in &pages {
        for link in &page.links {
            if is_external(link) {
                continue;
            }
            report.links += 1;
            if let Some(why) = why_broken(root, &pages, path, link) {
                report.broken.push(format!("{}: {link}: {why}", path.display()));
            }
        }
    }

    report.broken.sort();
    report.broken.dedup();
    Ok(report)
}

fn read_pages(root: &Path, folder: &Path, pages: &mut BTreeMap<PathBuf, Page>) -> io::Result<()> {
    for entry in fs::read_dir(folder)? {
        let path = entry?.path();
        if path.is_dir() && !path.ends_with(crate::output::OWN_DIR) {
            read_pages(root, &path, pages)?;
        } else if path.extension().is_some_and(|e| e == "html") {
            // This also reads `toc.html`, which contains the same links as the sidebar of every page.
            let name = path.trim_prefix(root).to_owned();
            pages.insert(name, read_page(&fs::read_to_string(&path)?));
        }
    }
    Ok(())
}

/// Extracts the element ids and links from an HTML page. This relies on mdBook writing attributes in double quotes.
fn read_page(html: &str) -> Page {
    let mut page = Page { ids: BTreeSet::new(), links: Vec::new() };
    let mut rest = html;
    while let Some(open) = rest.find('<') {
        rest = rest.get(open + 1..).unwrap_or_default();
        if let Some(comment) = rest.strip_prefix("!--") {
            rest = comment.split_once("-->").map_or("", |(_, after)| after);
            continue;
        }

        let end = rest.find('>').unwrap_or(rest.len());
        let tag = rest.get(..end).unwrap_or_default();
        let name: String = tag.chars().take_while(char::is_ascii_alphanumeric).collect();
        add_ids_and_links(&mut page, &name, tag);

        rest = rest.get(end..).unwrap_or_default();
        if name == "script" || name == "style" {
            // Skip the element's content, which may contain text that looks like tags.
            let close = format!("</{name}");
            rest = rest.find(&close).and_then(|at| rest.get(at..)).unwrap_or_default();
        }
    }
    page
}

fn add_ids_and_links(page: &mut Page, element: &str, tag: &str) {
    page.ids.extend(attribute(tag, "id"));
    match element {
        "a" => {
            page.links.extend(attribute(tag, "href"));
            page.ids.extend(attribute(tag, "name"));
        }
        "link" => page.links.extend(attribute(tag, "href")),
        "img" | "script" | "source" | "object" => page.links.extend(attribute(tag, "src")),
        _ => {}
    }
}

fn attribute(tag: &str, name: &str) -> Option<String> {
    let start = tag.find(&format!(" {name}=\""))? + name.len() + 3;
    let value = tag.get(start..)?.split('"').next()?;
    Some(value.replace("&amp;", "&"))
}

fn is_external(link: &str) -> bool {
    let scheme = link
        .split_once(':')
        .is_some_and(|(s, _)| !s.is_empty() && s.chars().all(|c| c.is_ascii_alphanumeric() || c == '+'));
    scheme || link.starts_with("//") || link.is_empty()
}

fn why_broken(root: &Path, pages: &BTreeMap<PathBuf, Page>, from: &Path, link: &str) -> Option<String> {
    let (file, anchor) = link.split_once('#').unwrap_or((link, ""));
    let file = decode(file.split('?').next().unwrap_or_default());
    let target = if file.is_empty() {
        from.to_owned()
    } else if let Some(absolute) = file.strip_prefix('/') {
        // Only the 404 page has absolute links.
        PathBuf::from(absolute)
    } else {
        match normalize(&from.parent().unwrap_or(Path::new("")).join(&file)) {
            Some(inside) => inside,
            None => return Some("the link points outside the book".to_owned()),
        }
    };

    let target = if root.join(&target).is_dir() { target.join("index.html") } else { target };
    if !root.join(&target).is_file() {
        return Some("no such file".to_owned());
    }

    if anchor.is_empty() {
        return None;
    }
    let anchor = decode(anchor);
    match pages.get(&target) {
        Some(page) if !page.ids.contains(&anchor) => Some(format!("no `#{anchor}` in {}", target.display())),
        _ => None,
    }
}

/// Resolves `..` components. Returns `None` if the path leaves the book.
fn normalize(path: &Path) -> Option<PathBuf> {
    let mut out = PathBuf::new();
    for part in path.components() {
        match part {
            Component::ParentDir if !out.pop() => return None,
            Component::Normal(name) => out.push(name),
            _ => {}
        }
    }
    Some(out)
}

fn decode(text: &str) -> String {
    percent_encoding::percent_decode_str(text).decode_utf8_lossy().into_owned()
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn reports_missing_files_anchors_and_images() {
        let folder = tempfile::tempdir().unwrap();
        let write = |name: &str, text: &str| {
            let path = folder.path().join(name);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, text).unwrap();
        };

        let two_good_links = r##"<a href="deep/b.html#x">b</a><a href="#top">t</a>"##;
        let ignored = r#"<a href="https://a.b">n</a><!-- <a href="z"> --><script>"<a href=\"q\">"</script>"#;
        write("a.html", &[r#"<h1 id="top">A</h1>"#, two_good_links, ignored].concat());

        let missing_anchor = r#"<a href="../a.html#no">a</a>"#;
        let missing_image = r#"<img alt="" src="p.png">"#;
        let outside = r#"<a href="../../c">o</a>"#;
        let good_link = r#"<a href="%C3%A9.html">e</a>"#;
        write("deep/b.html", &[r#"<p id="x"></p>"#, missing_anchor, missing_image, outside, good_link].concat());
        write("deep/é.html", "");

        let report = check(folder.path()).unwrap();
        // `b.html` has four links, and `a.html` two: external links and those in comments or scripts don't count.
        assert_eq!((report.pages, report.links), (3, 6));
        let broken: Vec<&str> = report.broken.iter().map(String::as_str).collect();
        assert_eq!(
            broken,
            [
                "deep/b.html: ../../c: the link points outside the book",
                "deep/b.html: ../a.html#no: no `#no` in a.html",
                "deep/b.html: p.png: no such file"
            ]
        );
    }
}
