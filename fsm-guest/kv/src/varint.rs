//! Numbers in the varint encoding of protobuf.
//!
//! A command reads and writes about sixty of them, mostly of one byte. These functions are inlined, because in a module a
//! call costs several times as much as such a number.

pub(crate) const MAX_NUMBER_BYTES: usize = 10;

/// Takes encoded bytes.
pub(crate) trait Sink {
    fn push(&mut self, byte: u8);
}

impl Sink for Vec<u8> {
    #[inline(always)]
    fn push(&mut self, byte: u8) {
        Self::push(self, byte);
    }
}

/// A buffer whose index cannot be out of bounds, so that a byte needs no check. It must not get more than
/// [`Self::MAX_BYTES`].
pub(crate) struct FixedBuffer([u8; 256], u8);

impl FixedBuffer {
    pub(crate) const MAX_BYTES: usize = u8::MAX as usize;

    pub(crate) fn as_slice(&self) -> &[u8] {
        &self.0[..self.1.into()]
    }
}

impl Default for FixedBuffer {
    fn default() -> Self {
        Self([0; 256], 0)
    }
}

impl Sink for FixedBuffer {
    #[inline(always)]
    fn push(&mut self, byte: u8) {
        self.0[usize::from(self.1)] = byte;
        self.1 = self.1.wrapping_add(1);
    }
}

/// Appends a number.
#[inline(always)]
pub(crate) fn put_number(mut number: u64, out: &mut impl Sink) {
    while number >= 0x80 {
        out.push(number as u8 | 0x80);
        number >>= 7;
    }
    out.push(number as u8);
}

/// Removes a number from the front of bytes that the store has written.
#[inline(always)]
pub(crate) fn take_number(bytes: &mut &[u8]) -> u64 {
    let mut next = || {
        let byte = bytes.split_off_first();
        u64::from(*byte.expect("the store wrote a number here"))
    };
    let (mut byte, mut shift) = (next(), 0_u32);
    let mut number = byte & 0x7f;
    while byte >= 0x80 {
        (byte, shift) = (next(), shift.wrapping_add(7));
        number |= (byte & 0x7f).wrapping_shl(shift);
    }
    number
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_of_every_length_are_encoded_as_by_protobuf() {
        let powers = (0..64).map(|bits| 1_u64 << bits);
        for number in powers.flat_map(|power| [power - 1, power, power + 1, !power]) {
            let (mut own, mut theirs) = (Vec::new(), Vec::new());
            put_number(number, &mut own);
            prost::encoding::encode_varint(number, &mut theirs);
            assert_eq!(own, theirs);
            own.push(0xff);
            let mut rest = &own[..];
            assert_eq!((take_number(&mut rest), rest), (number, &[0xff][..]));
        }
    }
}
