internal import Dataflow
internal import Synchronization

/// A user's function in a view must be *pure*: the same arguments must always give the same result. Otherwise the view
/// cannot retract a row that it has computed earlier. This class helps ``PluginRoutine`` to catch functions that break
/// the rule. It remembers the hashes of some arguments and results, and notices when the same arguments later give
/// another result. It also offers the first call's arguments for a repeat from time to time.
final class EarlierResults: Sendable {
    private struct State {
        var entries: [(arguments: UInt64, result: UInt64)] = []
        /// The arguments of the first call, which are tried again from time to time.
        var sample: (arguments: [Column], hash: UInt64, due: ContinuousClock.Instant)?
    }

    private let state = Mutex(State())

    /// The size of the table of hashes, which takes 1 MB.
    private static let entryCount: Int = 1 << 16
    /// How many rows of each batch are checked.
    private static let rowsMax: Int = 128

    private static func hashes(_ columns: [Column], count: Int) -> [UInt64] {
        let keys: EncodedKeys = KeyEncoder(types: columns.map(\.type), equality: .exact).encode(
            columns.map { $0.prefix(count) }, count: count)
        return (0..<count).map { keys.hash(at: $0) }
    }

    /// Remembers the results. Returns false if the same arguments have given a different result before.
    func agree(with results: Column, of arguments: [Column]) -> Bool {
        let count: Int = min(results.count, Self.rowsMax)
        let pairs: [(arguments: UInt64, result: UInt64)] = zip(
            Self.hashes(arguments, count: count), Self.hashes([results], count: count)
        ).map { ($0, $1) }
        return state.withLock { state in
            if state.entries.isEmpty { state.entries = Array(repeating: (0, 0), count: Self.entryCount) }
            state.sample = state.sample ?? (arguments.map { $0.prefix(1) }, pairs[0].arguments, .now + .seconds(1))
            for pair in pairs {
                let place = Int(pair.arguments % UInt64(Self.entryCount))
                let old: (arguments: UInt64, result: UInt64) = state.entries[place]
                if old.arguments == pair.arguments, old.result != pair.result { return false }
                if old.arguments != state.sample?.hash { state.entries[place] = pair }
            }
            return true
        }
    }

    /// Returns the arguments to try again, if that is due. It is due at most once a second.
    func dueSample() -> [Column]? {
        state.withLock { state in
            guard let due: ContinuousClock.Instant = state.sample?.due, due <= .now else { return nil }
            state.sample?.due = .now + .seconds(1)
            return state.sample?.arguments
        }
    }
}
