internal import Dataflow
internal import Synchronization

/// Limits how much text of one statement is bound more than once, as happens in comparisons of rows. Nesting such
/// constructs multiplies the work, so a short statement could otherwise take very long. It also limits how much the
/// statement's literals grow in total.
final class Repeats: Sendable {
    @TaskLocal static var current: Repeats?
    /// How many expressions may still be bound inside such constructs.
    private let left: Atomic<Int>
    /// How many of them are open.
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
