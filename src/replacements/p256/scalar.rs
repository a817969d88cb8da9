//! Numbers modulo the order of P-256. No branch and no index depends on a value.

use std::{array, hint::black_box};

/// Words of 32 bits, the lowest first.
type Words = [u32; 8];

const ORDER: Words = [0xfc63_2551, 0xf3b9_cac2, 0xa717_9e84, 0xbce6_faad, !0, !0, 0, !0];

/// -1 / `ORDER` modulo 2^32.
const FACTOR: u32 = 0xee00_bc4f;

/// A number in Montgomery's form: times 2^256, and below the order.
#[derive(Clone, Copy)]
pub(crate) struct Scalar(Words);

impl Scalar {
    /// From any 32 bytes in big-endian order.
    pub(crate) fn new(bytes: &[u8]) -> Self {
        let mut words = [0; 8];
        for (at, &byte) in bytes.iter().rev().take(32).enumerate() {
            words[at / 4] |= u32::from(byte) << (at % 4 * 8);
        }
        (0..256).fold(Self::reduced(words, 0), |number, _| number.plus(&number))
    }

    pub(crate) fn to_bytes(self) -> [u8; 32] {
        let Self(words) = self.times(&Self([1, 0, 0, 0, 0, 0, 0, 0]));
        array::from_fn(|at| words[7 - at / 4].to_be_bytes()[at % 4])
    }

    pub(crate) fn plus(&self, other: &Self) -> Self {
        let mut sum = self.0;
        let carry = add_product(&mut sum, &other.0, 1);
        Self::reduced(sum, carry)
    }

    pub(crate) fn times(&self, other: &Self) -> Self {
        let (mut sum, mut top) = ([0; 8], 0);
        for word in self.0 {
            top += add_product(&mut sum, &other.0, word);
            // That multiple of the order makes the lowest word zero, and the word is shifted out.
            let multiple = sum[0].wrapping_mul(FACTOR);
            top += add_product(&mut sum, &ORDER, multiple);
            sum.copy_within(1.., 0);
            sum[7] = top as u32;
            top >>= 32;
        }
        Self::reduced(sum, top)
    }

    /// By Fermat: the power of the order less two.
    pub(crate) fn inverse(&self) -> Self {
        let mut exponent = ORDER;
        exponent[0] -= 2;
        (0..255).rev().fold(*self, |power, bit| {
            let square = power.times(&power);
            if exponent[bit / 32] >> (bit % 32) & 1 == 1 { square.times(self) } else { square }
        })
    }

    /// From a number below twice the order, whose bit 256 is `top`.
    fn reduced(mut words: Words, top: u64) -> Self {
        // 2^256 less the order.
        let mut negative = ORDER.map(|word| !word);
        negative[0] += 1;
        let is_too_large = top | add_product(&mut words.clone(), &negative, 1);
        add_product(&mut words, &negative, black_box(is_too_large) as u32);
        Self(words)
    }
}

/// Adds `words` times `factor` to `sum`, and returns the word that is carried out.
fn add_product(sum: &mut Words, words: &Words, factor: u32) -> u64 {
    sum.iter_mut().zip(words).fold(0, |carry, (sum, &word)| {
        let wide = u64::from(*sum) + u64::from(word) * u64::from(factor) + carry;
        *sum = wide as u32;
        wide >> 32
    })
}
