//! What an import says about the rows: before it changes a table that has some, and after a pass.

use std::io::{self, IsTerminal as _, Write as _};

use driver::ConflictMode;
use shell::common::print::count_of_rows;
use shell::common::screen::warn;
use shell::common::table::Scope;

use super::error::ImportError;
use super::layout::{Layout, Purpose};
use super::say;
use super::state::Tally;

/// Warns about a table that already has rows. Returns whether newer writes to it can be lost.
pub(super) fn warn_of_rows(passes: &[Layout]) -> bool {
    let has_untimed_lists =
        passes.iter().flat_map(|it| &it.fields).any(|it| it.is_list() && !it.is_timed);
    let layout = &passes[0];
    let effect = if layout.purpose == Purpose::Mirror {
        "--mirror deletes or replaces all that differ from the source"
    } else if !layout.is_lww() {
        "The import undoes the writes and deletes that only the target has received. Rows that \
         the source has deleted remain; --mirror removes them"
    } else if has_untimed_lists {
        "The import undoes the changes of lists that only the target has received. Rows, values \
         and elements that the source has removed can remain; --verify lists them"
    } else {
        "Rows, values and elements that only the source has removed can remain; --verify lists \
         them, and --mirror removes them"
    };
    warn(&format!("{} already has rows. {effect}", layout.target.shown()));
    layout.purpose == Purpose::Mirror || !layout.is_lww() || has_untimed_lists
}

/// Warns about the lists and counters of an existing table, which may receive dual writes.
pub(super) fn warn_of_dual_writes(passes: &[Layout]) {
    let fields = passes.iter().flat_map(|it| &it.fields).filter(|it| it.is_list() || it.is_counter);
    let names = fields.map(|field| field.name.as_str()).collect::<Vec<_>>().join(", ");
    if !names.is_empty() && passes[0].purpose == Purpose::Copy {
        warn(&format!(
            "{}: if the application adds to {names} on both sides during the import, the target \
             can apply that twice; --verify lists such rows",
            passes[0].target.shown()
        ));
    }
}

/// Asks whether newer writes may be lost. Without a terminal only a mirror continues, because that
/// option exists to replace the target's rows.
pub(super) fn confirm(is_mirror: bool) -> Result<(), ImportError> {
    if !(io::stdin().is_terminal() && io::stderr().is_terminal()) {
        return if is_mirror { Ok(()) } else { Err(ImportError::Unconfirmed) };
    }
    write!(io::stderr(), "Continue? [y/N] ")?;
    let mut reply = String::new();
    io::stdin().read_line(&mut reply)?;
    let is_yes = matches!(reply.trim().to_lowercase().as_str(), "y" | "yes");
    if is_yes { Ok(()) } else { Err(ImportError::Cancelled) }
}

/// Warns about the columns whose write times and TTLs the source cannot report.
pub(super) fn warn_of_untimed(layout: &Layout) {
    let untimed = layout.fields.iter().filter(|field| !field.is_timed && !field.is_counter);
    let names = untimed.map(|field| field.name.as_str()).collect::<Vec<_>>().join(", ");
    let effect = match layout.purpose {
        Purpose::Verify => "only their values are compared",
        _ if layout.guesses_ttls() => "they expire with the other columns of each row",
        _ => "they never expire in the target",
    };
    if !names.is_empty() {
        let table = layout.source.shown();
        warn(&format!("{table}: the source reports no write times or TTLs for {names}; {effect}"));
    }
}

/// Warns about the rows of a pass that did not arrive as they are in the source.
pub(super) fn warn_of_losses(layout: &Layout, tally: &Tally) {
    let only_keys = if layout.guesses_ttls() {
        "had only a key, whose TTL cannot be read; the table's default applies"
    } else {
        "had only a key, whose TTL cannot be read; such a row never expires"
    };
    for (rows, what) in [
        (tally.replaced, "had other values in the target, which were replaced"),
        (tally.had_siblings, "had siblings, of which only the newest was copied"),
        (tally.extended, "had TTLs that a siblings table cannot keep apart; the longest was kept"),
        (tally.only_keys, only_keys),
        (tally.partial_keys, "lacked clustering columns (COMPACT STORAGE), and cannot be imported"),
    ] {
        if rows > 0 {
            warn(&format!("{}: {} {what}", layout.shown(), count_of_rows(rows)));
        }
    }
    if layout.source.mode == ConflictMode::Merge
        && layout.scope == Scope::Rows
        && layout.fields.iter().any(|field| !field.is_counter)
    {
        let source = layout.source.shown();
        say(&format!("note: hidden values are not copied; SHOW CONFLICTS {source} lists them"));
    }
}
