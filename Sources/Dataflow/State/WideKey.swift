internal import CXXHash

// A SQL `numeric` can have very many digits, but `KeyEncoder`, which turns the keys of hash tables into bytes, needs a
// fixed width for it. This file packs any numeric into 17 bytes, and unpacks it. A *narrow* number fits as it is. A
// *wide* number has too many digits, so the key has a hash of the number, and the digits are kept in a separate block
// of memory.

/// The 17 bytes of a numeric in a key. A narrow number has its mantissa and its scale.
///
/// For other forms the last byte is 254 if the first four bytes say everything (the scale of a zero, or the mark of NaN
/// or an infinity), and 255 if the hash of a wide number's block comes first. Whoever reads keys back must keep the
/// blocks.
struct PackedDecimal: BitwiseCopyable {
    var low: UInt64
    var high: Int64
    var scale: UInt8

    static let plainMark: UInt8 = 254
    static let wideMark: UInt8 = 255
}

/// A 128-bit hash of a wide number's block: XXH3 with the seeds 0 and 1. Part of the format.
package struct WideKey: Hashable, Sendable {
    var low: UInt64
    var high: UInt64
}

extension EncodedKeys {
    /// Packs a numeric that is not narrow, and keeps the block of a wide number.
    @inline(never)
    func pack(_ value: Decimal) -> PackedDecimal {
        guard value.isWide else {
            return PackedDecimal(low: UInt64(UInt32(bitPattern: value.scale)), high: 0, scale: PackedDecimal.plainMark)
        }
        let block = value.block
        let base = block.baseAddress.unsafelyUnwrapped
        let key = WideKey(low: xxh3_inline(base, block.count), high: xxh3_inline_seed(base, block.count, 1))
        note(key, block)
        return PackedDecimal(low: key.low, high: Int64(bitPattern: key.high), scale: PackedDecimal.wideMark)
    }
}

extension Decimal {
    /// Reads the 17 bytes of a key.
    @inline(__always)
    init(key: UnsafeRawPointer, _ wides: [WideKey: ColumnBuffer]) {
        let scale = key.load(fromByteOffset: 16, as: UInt8.self)
        if scale == PackedDecimal.plainMark || scale == PackedDecimal.wideMark {
            self.init(markedKey: key, isWide: scale == PackedDecimal.wideMark, wides)
        } else {
            self.init(mantissa: key.loadUnaligned(as: Int128.self), scale: Int32(scale))
        }
    }

    @inline(never)
    private init(markedKey key: UnsafeRawPointer, isWide: Bool, _ wides: [WideKey: ColumnBuffer]) {
        let (low, high) = key.loadUnaligned(as: (UInt64, UInt64).self)
        if isWide {
            guard let block = wides[WideKey(low: low, high: high)] else {
                preconditionFailure("a key's wide number is not kept")
            }
            self.init(wideAt: block.base)
        } else {
            let mark = Int32(bitPattern: UInt32(truncatingIfNeeded: low))
            let sign: Int128 = mark == Mark.negativeInfinity ? -1 : 1
            self.init(mantissa: mark < 0 ? sign * Self.formBase : 0, scale: mark)
        }
    }
}
