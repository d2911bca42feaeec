/// The aggregates sum, avg and variance add up `numeric` values in fast accumulators of fixed size. A few values do not
/// fit there: NaN, the infinities, and *wide* numbers, which have too many digits (see ``Decimal``). This type keeps
/// the totals of these remaining values for one group: counts of NaN and the infinities, and for each scale the sums of
/// the wide numbers and of their squares.
struct NumericRest {
    private struct Part {
        var count: Int64 = 0
        var sum = BigInteger()
        var squares = BigInteger()
    }

    private var parts: [Int: Part] = [:]
    private var nans: Int64 = 0
    private var infinities: Int64 = 0
    private var negativeInfinities: Int64 = 0

    mutating func add(_ value: Decimal, _ weight: Int64) {
        if value.isNaN {
            nans += weight
        } else if value.isInfinite {
            if value.mantissa < 0 { negativeInfinities += weight } else { infinities += weight }
        } else {
            let wide = WideDecimal(value)
            var part = parts[wide.scale] ?? Part()
            part.count += weight
            part.sum = part.sum + wide.digits * BigInteger(weight)
            part.squares = part.squares + wide.digits * wide.digits * BigInteger(weight)
            parts[wide.scale] = part.count == 0 && part.sum.isZero && part.squares.isZero ? nil : part
        }
    }

    var isEmpty: Bool { parts.isEmpty && nans == 0 && infinities == 0 && negativeInfinities == 0 }

    var count: Int64 { parts.values.reduce(nans + infinities + negativeInfinities) { $0 + $1.count } }

    var scale: Int? { parts.keys.max() }

    /// The sum's value because of NaN or infinities. nil if there are none.
    var special: Decimal? {
        if nans != 0 || infinities != 0 && negativeInfinities != 0 { return .nan }
        return infinities != 0 ? .infinity : negativeInfinities != 0 ? .negativeInfinity : nil
    }

    /// The sums of the finite numbers and of their squares, in units of 10^-scale and 10^-2·scale.
    func sums(at scale: Int) -> (sum: BigInteger, squares: BigInteger) {
        var (sum, squares) = (BigInteger(), BigInteger())
        // These are integers, so their order does not matter.
        for (own, part) in parts {
            sum = sum + part.sum * BigInteger.power(ofTen: scale - own)
            squares = squares + part.squares * BigInteger.power(ofTen: 2 * (scale - own))
        }
        return (sum, squares)
    }

    mutating func pass(_ bytes: inout StateBytes) {
        bytes.pass(&nans)
        bytes.pass(&infinities)
        bytes.pass(&negativeInfinities)
        var list = parts.sorted { $0.key < $1.key }.map { (scale: $0.key, part: $0.value) }
        bytes.pass(&list, empty: (0, Part())) { entry, bytes in
            bytes.pass(&entry.scale)
            bytes.pass(&entry.part.count)
            entry.part.sum.pass(&bytes)
            entry.part.squares.pass(&bytes)
        }
        for (scale, part) in list { parts[scale] = part }
    }

    /// This size is an estimate.
    static let byteCount = 256
}
