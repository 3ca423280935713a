//! Copy-on-write parts of a world, each with a hash that is computed on demand.

use std::cell::OnceCell;
use std::hash::{Hash, Hasher};
use std::ops::Deref;
use std::rc::Rc;

#[derive(Clone, Debug)]
pub(super) struct Shared<T>(Rc<(T, OnceCell<u64>)>);

impl<T: Clone + Hash> Shared<T> {
    pub(super) fn new(part: T) -> Self {
        Self(Rc::new((part, OnceCell::new())))
    }

    pub(super) fn change<R>(&mut self, change: impl FnOnce(&mut T) -> R) -> R {
        let (part, hash) = Rc::make_mut(&mut self.0);
        hash.take();
        change(part)
    }

    /// A 64-bit hash. Among a million parts, a collision has a probability below 10⁻⁷.
    pub(super) fn hash(&self) -> u64 {
        let (part, hash) = &*self.0;
        *hash.get_or_init(|| hash_of(part))
    }
}

impl<T> Deref for Shared<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.0.0
    }
}

impl<T: Clone + Hash> Hash for Shared<T> {
    fn hash<H: Hasher>(&self, state: &mut H) {
        state.write_u64(self.hash());
    }
}

pub(super) fn hash_of(part: &impl Hash) -> u64 {
    let mut mixer = Mixer(0);
    part.hash(&mut mixer);
    mixer.finish()
}

/// A fast hasher that mixes each word into its state with a folded 128-bit multiplication.
struct Mixer(u64);

impl Hasher for Mixer {
    fn write(&mut self, bytes: &[u8]) {
        let (words, rest) = bytes.as_chunks();
        for word in words {
            self.write_u64(u64::from_le_bytes(*word));
        }
        if !rest.is_empty() {
            self.write_u64(rest.iter().rfold(0, |word, byte| (word << 8) | u64::from(*byte)));
        }
    }

    fn write_u64(&mut self, word: u64) {
        let product = u128::from(self.0 ^ word ^ 0x9e37_79b9_7f4a_7c15) * 0xda94_2042_e4dd_58b5;
        let low = u64::try_from(product & u128::from(u64::MAX)).expect("64 bits");
        let high = u64::try_from(product >> 64).expect("64 bits");
        self.0 = low ^ high.rotate_left(23) ^ self.0.rotate_left(41);
    }

    fn finish(&self) -> u64 {
        self.0
    }
}
