//! A set of object numbers that takes a bit for each: an image may have hundreds of millions.

use std::collections::BTreeMap;

#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct Numbers {
    /// 64 numbers each, by their common quotient; none is zero.
    words: BTreeMap<u64, u64>,
    count: u64,
}

impl Numbers {
    pub(super) fn len(&self) -> u64 {
        self.count
    }

    /// An estimate, for a tree whose nodes are half full.
    pub(super) fn memory_bytes(&self) -> usize {
        self.words.len() * 2 * size_of::<(u64, u64)>()
    }

    pub(super) fn insert(&mut self, number: u64) {
        let (word, bit) = (self.words.entry(number / 64).or_default(), 1 << (number % 64));
        self.count += u64::from(*word & bit == 0);
        *word |= bit;
    }

    /// Those in a range, lowest first.
    pub(super) fn within(&self, range: std::ops::Range<u64>) -> impl Iterator<Item = u64> {
        let numbers = self.words.range(range.start / 64..).flat_map(|(&at, &word)| {
            (0..64).filter(move |bit| word >> bit & 1 == 1).map(move |bit| at * 64 + bit)
        });
        numbers.skip_while(move |&one| one < range.start).take_while(move |&one| one < range.end)
    }

    /// Takes the lowest one out.
    pub(super) fn pop(&mut self) -> Option<u64> {
        let mut word = self.words.first_entry()?;
        let bit = word.get().trailing_zeros();
        let number = word.key() * 64 + u64::from(bit);
        *word.get_mut() &= !(1 << bit);
        if *word.get() == 0 {
            word.remove();
        }
        self.count -= 1;
        Some(number)
    }
}

impl FromIterator<u64> for Numbers {
    fn from_iter<I: IntoIterator<Item = u64>>(all: I) -> Numbers {
        let mut numbers = Numbers::default();
        all.into_iter().for_each(|number| numbers.insert(number));
        numbers
    }
}

/// Lowest first.
impl Iterator for Numbers {
    type Item = u64;

    fn next(&mut self) -> Option<u64> {
        self.pop()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use nacre_types::Rng;
    use std::collections::BTreeSet;

    #[test]
    fn numbers_come_out_as_they_went_in() {
        let (mut rng, mut set, mut model) = (Rng::new(1), Numbers::default(), BTreeSet::new());
        for _ in 0..2000 {
            let number = match rng.below(3) {
                0 => rng.next_u64(),
                _ => rng.below(1000),
            };
            set.insert(number);
            model.insert(number);
            assert_eq!(set.len(), model.len() as u64);
        }
        assert_eq!(set.collect::<Vec<_>>(), model.into_iter().collect::<Vec<_>>());
    }
}
