//! Fetching from a Git server that fails.

use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;

use lab_teach::grader::repositories::fetch;

use crate::course::{Course, points, sheet};

/// Starts a server that always fails for `ann`, fails once for `ben`, and has no repositories. Returns their URL.
fn failing_server() -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}/{{}}", listener.local_addr().unwrap());
    std::thread::spawn(move || {
        let mut is_first = true;
        for mut stream in listener.incoming().flatten() {
            let lines = BufReader::new(&stream).lines().map_while(Result::ok);
            let request: String = lines.take_while(|line| !line.is_empty()).collect();
            let fails = request.contains("/ann/") || (request.contains("/ben/") && std::mem::take(&mut is_first));
            let status = if fails { "503 Service Unavailable" } else { "404 Not Found" };
            write!(stream, "HTTP/1.1 {status}\r\nContent-Length: 0\r\nConnection: close\r\n\r\n").unwrap();
        }
    });
    url
}

#[test]
fn a_failed_clone_is_retried_and_earns_no_zero() {
    if !test_skip::require_program("git") {
        return;
    }
    let course = Course::new();
    fetch(&course.class(), &failing_server(), None, &course.path("in")).unwrap();
    course.write("in/eli.md", sheet("eli", "right"));

    let results = course.grade("in");
    assert_eq!(points(&results), "- 0 0 0 1");
    assert!(course.read("grades/account.txt").contains("503"));
}
