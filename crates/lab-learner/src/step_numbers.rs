//! Formats lists of step numbers for messages.

/// Formats numbers as ranges, such as `5, 7 to 9 and 12`.
pub fn format_ranges(all: &[usize]) -> String {
    let mut runs: Vec<(usize, usize)> = Vec::new();
    for number in all {
        match runs.last_mut() {
            Some((_, last)) if *last + 1 == *number => *last = *number,
            _ => runs.push((*number, *number)),
        }
    }

    let words = runs.into_iter().map(format_range).collect::<Vec<_>>().join(", ");
    match words.rsplit_once(", ") {
        Some((before, last)) => format!("{before} and {last}"),
        None => words,
    }
}

fn format_range((first, last): (usize, usize)) -> String {
    match last - first {
        0 => format!("{first}"),
        1 => format!("{first}, {last}"),
        _ => format!("{first} to {last}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn consecutive_numbers_are_formatted_as_ranges() {
        assert_eq!(format_ranges(&[5, 7, 8, 9, 12]), "5, 7 to 9 and 12");
        assert_eq!((format_ranges(&[4]), format_ranges(&[4, 5])), ("4".to_owned(), "4 and 5".to_owned()));
    }
}
