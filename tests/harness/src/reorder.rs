//! Duplicates and reorders frames of the internode protocol.
//!
//! A connection neither reorders nor duplicates data, so this module does so at frame boundaries.
//! Each frame is forwarded, forwarded twice, or held until the next one has passed. The first three
//! frames in each direction are the handshake and are not touched. Every later message carries its
//! request id, so the protocol must tolerate duplication and reordering.
//!
//! ```text
//! [length u32 big endian][length bytes]        in: 1 2 3 4        out: 1 3 2 4 3
//! ```
//!
//! Invariant: every frame is forwarded at least once, at the latest after the next frame that is
//! not held, or when the caller releases it. This module is pure: the caller chooses each action.

/// How many frames are held at most.
const HELD_MAX: usize = 8;

/// The number of frames that each side sends in a handshake.
const HANDSHAKE_FRAMES: usize = 3;

/// The action for one frame.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FrameAction {
    /// Forward it.
    Pass,
    /// Forward it now, and again after the next frame.
    Repeat,
    /// Forward it after the next frame.
    Hold,
}

/// One direction of a connection.
#[derive(Debug, Default)]
pub struct FrameShuffler {
    /// The bytes of an incomplete frame.
    partial: Vec<u8>,
    held: Vec<Vec<u8>>,
    frames: usize,
}

impl FrameShuffler {
    /// Consumes bytes and returns the bytes to forward. Calls `choose` once per frame.
    pub fn pass(&mut self, bytes: &[u8], mut choose: impl FnMut() -> FrameAction) -> Vec<u8> {
        self.partial.extend_from_slice(bytes);
        let mut out = Vec::with_capacity(self.partial.len());
        while let Some(frame) = self.next_frame() {
            let meddling =
                if self.frames >= HANDSHAKE_FRAMES { choose() } else { FrameAction::Pass };
            self.frames += 1;
            let is_full = self.held.len() >= HELD_MAX;
            let before = std::mem::take(&mut self.held);
            match meddling {
                FrameAction::Pass => out.extend_from_slice(&frame),
                FrameAction::Repeat => {
                    out.extend_from_slice(&frame);
                    self.held.push(frame);
                }
                FrameAction::Hold if is_full => out.extend_from_slice(&frame),
                FrameAction::Hold => {
                    // Frames held earlier keep waiting until a frame is forwarded.
                    self.held = before;
                    self.held.push(frame);
                    continue;
                }
            }
            for held in &before {
                out.extend_from_slice(held);
            }
        }
        out
    }

    /// Whether some frame waits for the next one.
    pub fn is_holding(&self) -> bool {
        !self.held.is_empty()
    }

    /// Returns the held frames without waiting for another frame.
    pub fn release(&mut self) -> Vec<u8> {
        std::mem::take(&mut self.held).concat()
    }

    fn next_frame(&mut self) -> Option<Vec<u8>> {
        let length = u32::from_be_bytes(*self.partial.first_chunk()?);
        let end = usize::try_from(length).ok()?.checked_add(4)?;
        if self.partial.len() < end {
            return None;
        }
        let rest = self.partial.split_off(end);
        Some(std::mem::replace(&mut self.partial, rest))
    }
}

#[cfg(test)]
mod tests {
    use super::FrameAction::{Hold, Pass, Repeat};
    use super::*;

    fn frames(contents: &[u8]) -> Vec<u8> {
        contents.iter().flat_map(|content| [0, 0, 0, 1, *content]).collect()
    }

    /// Returns the output after the handshake when these actions apply to frames 1, 2, ….
    fn passed(meddlings: &[FrameAction]) -> Vec<u8> {
        let mut shuffler = FrameShuffler::default();
        assert_eq!(shuffler.pass(&frames(&[0; 3]), || Hold), frames(&[0; 3]), "a greeting passes");
        let mut next = meddlings.iter().copied();
        let all: Vec<u8> = (1..).take(meddlings.len()).collect();
        shuffler.pass(&frames(&all), || next.next().unwrap())
    }

    #[test]
    fn frames_pass_twice_or_behind_the_next_one() {
        assert_eq!(passed(&[Pass, Pass]), frames(&[1, 2]));
        assert_eq!(passed(&[Hold, Pass, Pass]), frames(&[2, 1, 3]));
        assert_eq!(passed(&[Repeat, Pass]), frames(&[1, 2, 1]));
        assert_eq!(passed(&[Hold, Hold, Pass]), frames(&[3, 1, 2]));
        assert_eq!(passed(&[Repeat, Repeat, Pass]), frames(&[1, 2, 1, 3, 2]));
    }

    #[test]
    fn no_more_than_a_few_are_held() {
        let held = [Hold; HELD_MAX + 1];
        let order: Vec<u8> = [9].into_iter().chain(1..=8).collect();
        assert_eq!(passed(&held), frames(&order));
    }

    #[test]
    fn held_frames_are_forwarded_when_no_more_arrive() {
        let mut shuffler = FrameShuffler::default();
        shuffler.pass(&frames(&[0; 3]), || Pass);
        assert_eq!(shuffler.pass(&frames(&[1]), || Hold), [0; 0]);
        assert!(shuffler.is_holding());
        assert_eq!(shuffler.release(), frames(&[1]));
        assert!(!shuffler.is_holding());
    }

    #[test]
    fn a_frame_that_comes_in_pieces_is_one() {
        let mut shuffler = FrameShuffler::default();
        let whole = frames(&[1, 2]);
        let mut out = Vec::new();
        for byte in &whole {
            out.extend(shuffler.pass(&[*byte], || Pass));
        }
        assert_eq!(out, whole);
    }
}
