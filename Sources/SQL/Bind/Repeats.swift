internal import Dataflow
internal import Synchronization

/// Protects the SQL compiler from short statements that take very long to compile. Some constructs are rewritten so
/// that an operand is compiled several times: `(a, b) < (c, d)` becomes `a < c OR (a = c AND b < d)`. Nesting such
/// constructs multiplies the work. This class is one statement's budget for the expressions compiled inside them, and
/// fails the statement when the budget is used up. It also limits how much larger than their texts the statement's
/// literals may become in total once they are parsed.
final class Repeats: Sendable {
    @TaskLocal static var current: Repeats?
    /// How many expressions may still be bound inside such constructs.
    private let left: Atomic<Int>
    /// How many such constructs enclose the expression that is being bound.
    private let depth = Atomic<Int>(0)
    let literals = Mutex(SeriesGrowth())

    init(statementBytes: Int) { left = Atomic(20_000 + 4 * statementBytes) }

    /// Counts the expressions that `body` binds.
    static func counting<Value>(_ body: () throws(Failure) -> Value) throws(Failure) -> Value {
        let budget: Repeats? = current
        budget?.depth.add(1, ordering: .relaxed)
        defer { budget?.depth.subtract(1, ordering: .relaxed) }
        return try body()
    }

    func count(at location: Int) throws(Failure) {
        guard depth.load(ordering: .relaxed) > 0, left.subtract(1, ordering: .relaxed).newValue < 0 else { return }
        throw Failure(
            .statementTooComplex, "the statement is too large with its nested rows and calls written out", at: location,
            hint: "Compute the inner ones in a sub-query or a view.")
    }
}
