/// A cache for a costly SQL function of a text. Streams often repeat the same texts, such as URLs. So
/// ``CompiledExpression`` remembers the function's result for each text here, and a repeated text costs only a look-up.
///
/// The cache serves only functions in which a single text argument varies. If few texts repeat, the cache is bypassed
/// for a while.
final class KnownResults {
    private let function: ScalarFunction
    /// The index of the argument that varies.
    private let argument: Int
    /// The slot of a text is the index of its result.
    private var texts: KeyTable
    private var results: RowStore
    private let encoded = EncodedKeys()
    private var tally = Tally()
    /// How many batches are still skipped.
    private var pause = 0

    /// The rows since the last decision, and how many of their texts were new.
    private struct Tally {
        var rows = 0
        var new = 0
    }

    /// For smaller batches, the look-ups are not worth it.
    private static let rowsMin = 64
    private static let (textsMax, bytesMax) = (1 << 14, 4 << 20)
    /// The cache is judged after `judgedRows` rows. If more than half of the texts were new, it is bypassed for
    /// `pausedBatches` batches. The same happens after a batch with an error.
    private static let (judgedRows, pausedBatches) = (1 << 16, 256)

    /// nil if the function is cheap or depends on more than one column.
    init?(_ function: ScalarFunction, _ operands: [Expression]) {
        let varying = operands.indices.filter { if case .literal = operands[$0] { false } else { true } }
        guard function.isCostly, function.isStrict, function.volatility == .immutable, varying.count == 1,
            function.arguments[varying[0]] == .text
        else { return nil }
        self.function = function
        argument = varying[0]
        (texts, results) = Self.empty(function)
    }

    private static func empty(_ function: ScalarFunction) -> (KeyTable, RowStore) {
        (KeyTable(encoder: KeyEncoder(types: [.text], equality: .exact)), RowStore(types: [function.result]))
    }

    /// Works like the function's kernel.
    func evaluate(_ columns: [Column], _ count: Int, _ validity: Validity?, _ errors: inout [RowError]) -> Column {
        guard pause == 0, count >= Self.rowsMin else {
            pause = max(pause - 1, 0)
            return function.kernel(columns, count, validity, &errors)
        }
        if texts.count > Self.textsMax || texts.byteCount + results.byteCount > Self.bytesMax {
            (texts, results) = Self.empty(function)
        }
        texts.encoder.encode([columns[argument]], count: count, into: encoded)
        return withUnsafeTemporaryAllocation(of: Int32.self, capacity: 2 * count) { memory in
            let slots = UnsafeMutableBufferPointer(rebasing: memory[0..<count])
            texts.findOrInsert(encoded, slots.baseAddress.unsafelyUnwrapped)
            // New texts got the next slots, in the order of the rows.
            let known = Int32(truncatingIfNeeded: results.count)
            var new: Int32 = 0
            for row in 0..<count where slots[row] == known &+ new {
                memory[count &+ Int(new)] = Int32(truncatingIfNeeded: row)
                new &+= 1
            }
            guard add(columns, UnsafeBufferPointer(rebasing: memory[count..<count + Int(new)])) else {
                // Some row fails and must be reported with its own number. Similar rows may follow, and would each cost
                // two calls.
                (texts, results) = Self.empty(function)
                pause = Self.pausedBatches
                return function.kernel(columns, count, validity, &errors)
            }
            judge(count, Int(new))
            return results.gather(column: 0, UnsafeBufferPointer(slots))
        }
    }

    /// Remembers the function's results for these rows. Returns false if one fails.
    private func add(_ columns: [Column], _ rows: UnsafeBufferPointer<Int32>) -> Bool {
        guard !rows.isEmpty else { return true }
        let part = columns.enumerated().map {
            $0.offset == argument ? $0.element.gather(rows) : $0.element.prefix(rows.count)
        }
        let validity = part.reduce(nil) { Validity.and($0, $1.validity) }
        var failures: [RowError] = []
        let made = function.kernel(part, rows.count, validity, &failures).masked(by: validity)
        guard failures.isEmpty else { return false }
        withUnsafeTemporaryAllocation(of: Int32.self, capacity: 2 * rows.count) { memory in
            for index in 0..<rows.count { memory[index] = Int32(truncatingIfNeeded: index) }
            results.insert(
                [made], rows: UnsafeBufferPointer(rebasing: memory[0..<rows.count]),
                numbers: memory.baseAddress.unsafelyUnwrapped + rows.count)
        }
        return true
    }

    private func judge(_ rows: Int, _ new: Int) {
        tally.rows += rows
        tally.new += new
        guard tally.rows >= Self.judgedRows else { return }
        if tally.new > tally.rows / 2 { pause = Self.pausedBatches }
        tally = Tally()
    }
}
