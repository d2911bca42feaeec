package import Dataflow
package import Log
internal import Synchronization

/// How a view has changed up to an epoch. All subscribers of a node share it, and what they make of it.
package final class ViewChanges: Sendable {
    package let epoch: Epoch
    /// Resumes behind these changes.
    package let token: String
    /// The retractions, and then the insertions.
    package let rows: [Delta]
    package let byteCount: Int
    /// Whether the node had room for it.
    let fits: Bool
    let memory: MemoryBudget.Share
    package let budget: MemoryBudget
    /// The shared changes of which these are a copy with one subscriber's own token. nil if they are no copy.
    package let original: ViewChanges?
    private let made: Mutex<[any Sendable]> = Mutex([])

    /// Adds up the rows of `parts`, which may cancel each other.
    init(_ parts: [Delta], epoch: Epoch, token: String, in budget: MemoryBudget) {
        (self.epoch, self.token, self.budget) = (epoch, token, budget)
        var parts: [Delta] = parts.filter { $0.count > 0 }
        let retracts: Bool = parts.contains { part in
            part.weights?.withValues(as: Int64.self) { $0.contains { $0 < 0 } } == true
        }
        if retracts {
            parts = Consolidation.consolidate(parts, types: parts[0].columns.map(\.type))
            parts = parts.map { Self.rows(of: $0, retracted: true) } + parts.map { Self.rows(of: $0, retracted: false) }
        }
        rows = parts.filter { $0.count > 0 }
        byteCount = rows.reduce(0) { $0 + $1.byteCount }
        memory = budget.share(.answers)
        fits = memory.set(byteCount)
        original = nil
    }

    /// The same rows with another token. They take no further memory.
    init(_ original: ViewChanges, token: String) {
        self.original = original
        self.token = token
        epoch = original.epoch
        rows = original.rows
        byteCount = original.byteCount
        fits = original.fits
        memory = original.memory
        budget = original.budget
    }

    /// The same away from the node's actor, with the first `width` columns. The rows of `before` are taken back.
    @concurrent static func make(
        _ rows: [Delta], without before: [Delta], width: Int, epoch: Epoch, token: String, in budget: MemoryBudget
    ) async -> ViewChanges {
        // The shards of a table also have the place of each row's record.
        let parts: [Delta] = (before.map { $0.negated() } + rows).map {
            Delta(columns: Array($0.columns.prefix(width)), weights: $0.weights, count: $0.count)
        }
        return ViewChanges(parts, epoch: epoch, token: token, in: budget)
    }

    private static func rows(of part: Delta, retracted: Bool) -> Delta {
        guard let weights: Column = part.weights else { return part.kept { _ in !retracted } }
        return weights.withValues(as: Int64.self) { values in part.kept { (values[$0] < 0) == retracted } }
    }

    /// What a protocol makes of the changes. It is made once for each type, from the ``original`` if there is one.
    package func shared<Value: Sendable>(_ make: @Sendable (ViewChanges) -> Value) -> Value {
        if let original { return original.shared(make) }
        return made.withLock { made in
            for case let value as Value in made { return value }
            let value: Value = make(self)
            made.append(value)
            return value
        }
    }
}
