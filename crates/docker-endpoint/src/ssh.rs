//! Connects to an engine over SSH. As in Docker, each connection runs `docker system dial-stdio` on the remote host.
//! The `ssh` program handles keys, passwords and known hosts.

use std::future::Future;
use std::io;
use std::pin::Pin;
use std::process::Stdio;
use std::task::{Context, Poll, ready};

use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, Join, ReadBuf};
use tokio::process::{Child, ChildStderr, ChildStdin, ChildStdout, Command};
use tokio::task::JoinHandle;

use crate::Login;

/// The maximum number of bytes of ssh's stderr to include in an error.
const MAX_STDERR: usize = 4096;

/// A connection through an ssh child process.
pub(crate) struct Session {
    stream: Join<ChildStdout, ChildStdin>,
    /// A future that owns the ssh process and resolves to an error message when the process exits.
    end: Pin<Box<dyn Future<Output = String> + Send>>,
    /// Whether a read has returned a result yet: either data from ssh, or the error that explains why ssh exited.
    received: bool,
}

/// The reason why ssh can't be started.
#[derive(Debug, thiserror::Error)]
pub(crate) enum SpawnError {
    #[error("cannot start ssh (is it installed?): {error}")]
    Spawn {
        #[source]
        error: io::Error,
    },
    #[error("cannot start ssh: its standard streams are not available")]
    NoStreams,
}

/// Returns the command-line arguments for ssh.
fn arguments(login: &Login) -> Vec<String> {
    let text = |text: &str| text.to_owned();
    let mut arguments = vec![text("-o"), text("ConnectTimeout=30"), text("-T")];
    arguments.extend(login.user.iter().flat_map(|user| [text("-l"), user.clone()]));
    arguments.extend(login.port.iter().flat_map(|port| [text("-p"), port.to_string()]));
    // `--` stops ssh from parsing the host name as an option.
    arguments.extend([text("--"), login.host.clone(), text("docker")]);
    arguments.extend(login.socket.iter().flat_map(|path| [text("--host"), format!("unix://{path}")]));
    arguments.extend([text("system"), text("dial-stdio")]);
    arguments
}

impl Session {
    pub fn spawn(login: &Login) -> Result<Self, SpawnError> {
        let arguments = arguments(login);
        let mut command = Command::new("ssh");
        command.args(&arguments).stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).kill_on_drop(true);
        let mut child = command.spawn().map_err(|error| SpawnError::Spawn { error })?;
        let (Some(stdin), Some(stdout), Some(stderr)) = (child.stdin.take(), child.stdout.take(), child.stderr.take())
        else {
            return Err(SpawnError::NoStreams);
        };

        let stderr_task = tokio::spawn(drain(stderr));
        let end = describe_exit(child, stderr_task, arguments);
        Ok(Self { stream: tokio::io::join(stdout, stdin), end: Box::pin(end), received: false })
    }
}

/// Reads stderr to its end, because ssh would block on a full pipe, and returns the first part.
async fn drain(mut stderr: ChildStderr) -> String {
    let mut stderr_output = Vec::new();
    let mut piece = [0; 1024];
    while let Ok(count @ 1..) = stderr.read(&mut piece).await {
        stderr_output.extend(piece.iter().take(count.min(MAX_STDERR - stderr_output.len())));
    }
    String::from_utf8_lossy(&stderr_output).trim().to_owned()
}

/// Waits for ssh to exit, and explains the failed connection.
async fn describe_exit(mut child: Child, stderr_task: JoinHandle<String>, arguments: Vec<String>) -> String {
    let status = child.wait().await.map_or_else(|error| error.to_string(), |status| status.to_string());
    let stderr_output = stderr_task.await.unwrap_or_default();
    format!(
        "command [ssh {}] has ended with {status}: make sure that the address is right and that docker is installed \
            there: stderr={stderr_output}",
        arguments.join(" ")
    )
}

impl AsyncRead for Session {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        if !self.received {
            let before = buf.filled().len();
            ready!(Pin::new(&mut self.stream).poll_read(cx, buf))?;
            if buf.filled().len() > before {
                self.received = true;
                return Poll::Ready(Ok(()));
            }
            // EOF before any data means that the connection failed, so report why ssh exited.
            let reason = ready!(self.end.as_mut().poll(cx));
            self.received = true;
            return Poll::Ready(Err(io::Error::other(reason)));
        }
        Pin::new(&mut self.stream).poll_read(cx, buf)
    }
}

impl AsyncWrite for Session {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        match ready!(Pin::new(&mut self.stream).poll_write(cx, buf)) {
            // A broken pipe means that ssh has exited. Ignore this write error, because the next read reports the
            // reason for the exit.
            Err(error) if error.kind() == io::ErrorKind::BrokenPipe => Poll::Ready(Ok(buf.len())),
            written => Poll::Ready(written),
        }
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;
    use crate::Address;

    #[test]
    fn ssh_arguments_match_docker() {
        for (address, line) in [
            ("ssh://far", "-o ConnectTimeout=30 -T -- far docker system dial-stdio"),
            ("ssh://me@far:2200", "-o ConnectTimeout=30 -T -l me -p 2200 -- far docker system dial-stdio"),
            ("ssh://far/x.sock", "-o ConnectTimeout=30 -T -- far docker --host unix:///x.sock system dial-stdio"),
        ] {
            let Address::Ssh(login) = Address::parse(address).unwrap() else { panic!("{address}") };
            assert_eq!(arguments(&login).join(" "), line);
        }
    }
}
