//! Prints to standard output, which may be a closed pipe.

/// Like `println!`, but doesn't panic if the reader has closed the pipe.
#[macro_export]
macro_rules! say {
    ($($text:tt)*) => {{
        let _ = std::io::Write::write_fmt(&mut std::io::stdout(), format_args!("{}\n", format_args!($($text)*)));
    }};
}
