/// A short text such as `1e131071` decodes to a huge number. ``GrowthBudget`` limits that growth for a single value,
/// but thousands of such values could still fill the memory together. This type limits the total growth of a series of
/// values: the literals or arguments of a statement, or the data of a `COPY`.
///
/// Since each single value is limited, it is safe to measure it after it has been decoded. A value may grow in
/// proportion to its input size. Any further growth is taken from a reserve, and is an error once the reserve is empty.
/// Values that grow less refill the reserve.
package struct SeriesGrowth: Sendable {
    private var reserve: Int = GrowthBudget.standardBytes

    package init() {}

    package mutating func count(inputBytes: Int, decodedBytes: Int) throws(RowFailure) {
        reserve = min(GrowthBudget.standardBytes, reserve + GrowthBudget.digitsPerByte * inputBytes - decodedBytes)
        guard reserve < 0 else { return }
        throw RowFailure(
            .programLimitExceeded,
            "the values grow to more than \(GrowthBudget.digitsPerByte) times their size once their exponents are written "
                + "out: send fewer of them at once, write their digits out, or keep them as text")
    }

    package mutating func count(inputBytes: Int, decodedTo value: Datum) throws(RowFailure) {
        try count(inputBytes: inputBytes, decodedBytes: Self.bytesThatMayHaveGrown(in: value))
    }

    private static func bytesThatMayHaveGrown(in value: Datum) -> Int {
        switch value {
        case .wideNumeric(let block): block.count
        case .jsonb(let text), .range(let text, _): text.utf8.count
        case .array(let elements, _, _): elements.reduce(0) { $0 + bytesThatMayHaveGrown(in: $1) }
        default: 0
        }
    }
}
