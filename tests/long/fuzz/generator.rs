//! The random choices of the statement generator.
//!
//! Counts and lengths have a heavy tail. Most are small, so that most statements are valid. The
//! large ones multiply when they meet in one statement.

use harness::TestRng;

/// One repetition produces at most this many bytes of text.
const REPEATED_BYTES_MAX: usize = 3 << 20;

/// Generates statements from a seed. `terms` and `statements` hold the grammar.
pub(super) struct Generator {
    rng: TestRng,
    /// Whether the current statement may have bind markers.
    pub(super) has_markers: bool,
}

impl Generator {
    pub(super) fn new(rng: TestRng) -> Self {
        Self { rng, has_markers: false }
    }

    pub(super) fn below(&mut self, bound: usize) -> usize {
        self.rng.below(bound)
    }

    pub(super) fn one_in(&mut self, cases: usize) -> bool {
        self.below(cases) == 0
    }

    pub(super) fn pick<T: Copy>(&mut self, choices: &[T]) -> T {
        *self.rng.of_these(choices)
    }

    /// Returns `text` in one of `cases`, and otherwise nothing.
    pub(super) fn maybe(&mut self, cases: usize, text: &'static str) -> &'static str {
        if self.one_in(cases) { text } else { "" }
    }

    /// Returns a number of repetitions.
    pub(super) fn count(&mut self) -> usize {
        if self.one_in(3) {
            self.pick(&[10, 30, 100, 100, 1_000, 3_000, 9_000, 70_000])
        } else {
            1 + self.below(3)
        }
    }

    /// Returns the length of a value.
    pub(super) fn length(&mut self) -> usize {
        if self.one_in(3) { self.pick(&[1_000, 60_000, 1 << 20]) } else { self.below(9) }
    }

    /// Returns a nesting depth.
    pub(super) fn depth(&mut self) -> usize {
        self.pick(&[1, 1, 1, 2, 5, 15, 30, 60, 1_000])
    }

    /// Joins some items. A long list repeats one item, with `#` replaced by its position.
    pub(super) fn many(
        &mut self,
        separator: &str,
        mut item: impl FnMut(&mut Self) -> String,
    ) -> String {
        let count = self.count();
        let numbered = |at: usize, item: &str| item.replace('#', &at.to_string());
        let items: Vec<_> = if count <= 3 {
            (0..count).map(|at| numbered(at, &item(self))).collect()
        } else {
            let item = item(self);
            let count = count.min(1 + REPEATED_BYTES_MAX / (item.len() + 1));
            (0..count).map(|at| numbered(at, &item)).collect()
        };
        items.join(separator)
    }

    /// Wraps a text in many pairs of delimiters.
    pub(super) fn nested(&mut self, open: &str, inner: &str, close: &str) -> String {
        let depth = self.depth();
        format!("{}{inner}{}", open.repeat(depth), close.repeat(depth))
    }

    /// Returns a value for each named marker in `text`. The name says its type.
    pub(super) fn values(&mut self, text: &str) -> Vec<(&'static str, Vec<u8>)> {
        let list = |count: usize, element: &dyn Fn(i32) -> Vec<u8>| {
            let count = i32::try_from(count).expect("counts are small");
            let mut list = count.to_be_bytes().to_vec();
            for element in (0..count).map(element) {
                list.extend(u32::try_from(element.len()).expect("it is short").to_be_bytes());
                list.extend(element);
            }
            list
        };
        let names = ["text", "blob", "ints", "list"];
        let used = names.into_iter().filter(|name| text.contains(&format!(":{name}")));
        used.map(|name| match name {
            "ints" => (name, list(self.count(), &|number| number.to_be_bytes().to_vec())),
            "list" => (name, list(self.count() * self.pick(&[1, 40]), &|_| Vec::new())),
            _ => (name, vec![self.pick(b"x\"\0"); self.length()]),
        })
        .collect()
    }
}
