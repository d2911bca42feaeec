// The writing counterpart of `ByteCursor`, for binary formats with little-endian numbers.

extension [UInt8] {
    /// Appends the bytes of a number, the lowest first. ``ByteCursor/little(_:)`` reads them back.
    @inlinable package mutating func append(little number: some FixedWidthInteger) {
        Swift.withUnsafeBytes(of: number.littleEndian) { append(contentsOf: $0) }
    }
}
