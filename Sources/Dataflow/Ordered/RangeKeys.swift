/// Maps values to 64-bit numbers that keep SQL's order, so that sorting and searching can mostly compare integers. If
/// `a <= b`, the number of `a` is not greater than that of `b`.
///
/// Different values may have the same number, so a search must check what it finds.
enum RangeKeys {
    /// Encodes values in the order of a sort key, including NULL. All values of a type that has no such numbers get 0.
    static func encode(_ column: Column, as key: SortKey, into places: UnsafeMutableBufferPointer<Int64>) {
        switch column.type {
        case .numeric: map(column, places, millionths)
        case let type where OperatorKind.Join.Range.serves(type): encode(column, into: places)
        default: places.initialize(repeating: 0)
        }
        if key.descending { for row in 0..<column.count { places[row] = ~places[row] } }
        guard column.validity != nil else { return }
        for row in 0..<column.count where column.isNull(row) { places[row] = key.nullsFirst ? .min : .max }
    }

    static func encode(_ column: Column, as key: SortKey) -> ContiguousArray<Int64> {
        ContiguousArray(unsafeUninitializedCapacity: column.count) { places, count in
            encode(column, as: key, into: places)
            count = column.count
        }
    }

    /// Maps a numeric to its whole millionths. Finding the nearest double of a long numeric would take much longer.
    private static func millionths(_ value: Decimal) -> Int64 {
        guard value.isNarrow else {
            guard value.isWide else { return value.isNaN || value.mantissa > 0 ? .max : .min }
            if let short: Decimal = value.truncated(to: 6), short.isNarrow { return millionths(short) }
            return Decimal.compare(value, Decimal(0)) > 0 ? .max : .min
        }
        let scale = Int(value.scale)
        guard scale <= 6 else { return Int64(clamping: value.mantissa / Decimal.powers[scale - 6]) }
        return Int64(clamping: Int128(Int64(clamping: value.mantissa)) * Decimal.powers[6 - scale])
    }

    /// Whether different values never have the same number.
    static func isExact(_ type: DataType) -> Bool {
        [.uint8, .int16, .int32, .int64, .float32, .float64].contains(type.storage)
    }

    /// The number of each row; for NULL it has no meaning. Texts that begin with `prefix` are told apart by what
    /// follows.
    static func encode(_ column: Column, prefix: [UInt8] = []) -> ContiguousArray<Int64> {
        ContiguousArray(unsafeUninitializedCapacity: column.count) { places, count in
            encode(column, prefix: prefix, into: places)
            count = column.count
        }
    }

    private static func encode(_ column: Column, prefix: [UInt8] = [], into places: UnsafeMutableBufferPointer<Int64>) {
        switch column.type.storage {
        case .uint8: map(column, places) { (value: UInt8) in Int64(value) }
        case .int16: map(column, places) { (value: Int16) in Int64(value) }
        case .int32: map(column, places) { (value: Int32) in Int64(value) }
        case .int64: map(column, places) { (value: Int64) in value }
        case .float32: map(column, places) { (value: Float) in key(Double(value)) }
        case .float64: map(column, places) { (value: Double) in key(value) }
        case .decimal: map(column, places) { (value: Decimal) in key(value.doubleValue) }
        case .interval: map(column, places) { (value: Interval) in Int64(clamping: value.span) }
        case .uuid: map(column, places) { (value: UUIDValue) in Int64(bitPattern: value.high ^ 1 << 63) }
        case .bytes:
            for row in 0..<column.count {
                places[row] = column.isNull(row) ? 0 : withText(column, row) { beginning($0, after: prefix) }
            }
        }
    }

    @inline(__always)
    private static func map<Value: FixedWidthValue>(
        _ column: Column, _ places: UnsafeMutableBufferPointer<Int64>, _ key: (Value) -> Int64
    ) {
        column.withValues(as: Value.self) { values in
            for row in 0..<column.count { places[row] = column.isNull(row) ? 0 : key(values[row]) }
        }
    }

    /// Maps doubles to integers in the same order. −0.0 equals 0.0, and NaN is above all.
    private static func key(_ value: Double) -> Int64 {
        if value.isNaN { return .max }
        let bits = Int64(bitPattern: (value == 0 ? 0 : value).bitPattern)
        return bits < 0 ? bits ^ .max : bits
    }

    /// The bytes by which a value is compared.
    static func withText<Result>(_ column: Column, _ row: Int, _ body: (UnsafeBufferPointer<UInt8>) -> Result) -> Result
    {
        column.withRaw(row) { raw in
            let bytes: UnsafeBufferPointer<UInt8> = raw.bindMemory(to: UInt8.self)
            return body(column.type == .character ? RowOrder.unpadded(bytes) : bytes)
        }
    }

    /// Maps a text to the first eight bytes after the prefix. Shorter texts are padded with zeros.
    private static func beginning(_ whole: UnsafeBufferPointer<UInt8>, after prefix: [UInt8]) -> Int64 {
        guard whole.starts(with: prefix) else { return whole.lexicographicallyPrecedes(prefix) ? .min : .max }
        let text = UnsafeBufferPointer(rebasing: whole[prefix.count...])
        var key: UInt64 = 0
        for index in 0..<8 { key = key << 8 | (index < text.count ? UInt64(text[index]) : 0) }
        return Int64(bitPattern: key ^ 1 << 63)
    }
}
