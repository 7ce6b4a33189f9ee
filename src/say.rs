//! Printing to a pipe that may be closed.

/// As `println!`, but a reader that closed its end of the pipe has seen enough: that is no reason to panic.
macro_rules! say {
    ($($text:tt)*) => {{
        let _ = std::io::Write::write_fmt(&mut std::io::stdout(), format_args!("{}\n", format_args!($($text)*)));
    }};
}
