//! Random choices in which every item occurs once before any repeats.

use std::fmt::Debug;

use harness::TestRng;

pub(super) struct Deck<T> {
    items: Vec<T>,
    drawn: usize,
}

impl<T: Copy + Debug> Deck<T> {
    pub(super) fn of(items: &[T]) -> Self {
        Self { items: items.to_vec(), drawn: 0 }
    }

    pub(super) fn draw(&mut self, random: &mut TestRng) -> T {
        let at = self.drawn % self.items.len();
        if at == 0 {
            random.shuffle(&mut self.items);
        }
        self.drawn += 1;
        self.items[at]
    }

    /// Names the items that were never drawn.
    pub(super) fn unused(&self) -> Vec<String> {
        self.items.iter().skip(self.drawn).map(|item| format!("{item:?}")).collect()
    }
}
