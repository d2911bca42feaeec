internal import Dataflow
internal import Synchronization

/// The budget of a statement for text that is bound more than once, as in comparisons of rows. Such constructs inside each
/// other multiply the work. It also limits how much the statement's literals grow together.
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
