//! A helper for commands that run until Ctrl-C, such as `serve`, `console`, `class open` and `node`.
#![allow(clippy::unwrap_used)]

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::process::{Child, Command, Stdio};

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

/// A running command, which is stopped on drop.
pub struct Server {
    process: Child,
    /// What the command printed until it was ready.
    pub output: String,
}

impl Server {
    /// Starts the command, and waits for a line that contains `ready`.
    pub fn start(mut command: Command, ready: &str) -> Self {
        let mut server = Self { process: command.stdout(Stdio::piped()).spawn().unwrap(), output: String::new() };

        let mut stdout = BufReader::new(server.process.stdout.as_mut().unwrap());
        while !server.output.contains(ready) {
            let length = stdout.read_line(&mut server.output).unwrap();
            assert!(length > 0, "{command:?} exited: {}", server.output);
        }
        server
    }

    /// Returns the host and the path of the first URL that the command printed.
    fn url(&self) -> (&str, &str) {
        let url = self.output.split_whitespace().find_map(|word| word.strip_prefix("http://")).unwrap();
        url.split_once('/').unwrap()
    }

    /// Returns the key in the server's URL.
    pub fn key(&self) -> &str {
        self.url().1.trim_end_matches('/')
    }

    /// Returns the whole response to a GET request.
    pub fn get(&self, path: &str) -> String {
        let host = self.url().0;
        let mut stream = TcpStream::connect(host).unwrap();
        let request = format!("GET {path} HTTP/1.1\r\nHost: {host}\r\nConnection: close\r\n\r\n");
        stream.write_all(request.as_bytes()).unwrap();

        let mut response = String::new();
        stream.read_to_string(&mut response).unwrap();
        response
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        let _ = kill(Pid::from_raw(self.process.id().cast_signed()), Signal::SIGTERM);
        let _ = self.process.wait();
    }
}
