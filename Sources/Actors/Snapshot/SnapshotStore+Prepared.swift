package import Dataflow
internal import Glibc
internal import Log
internal import Synchronization
internal import Threads

/// A node keeps the large tables of the newest snapshot as a ``PreparedState``, which a recovery opens without loading it.
extension SnapshotStore {
    /// The bytes that the prepared states take on disk. They share their counters.
    package nonisolated var preparedBytes: Int { preparedStates.withLock { $0.last?.state.disk.counters.bytes } ?? 0 }

    /// The state as of the snapshot with these files. nil if the node has none.
    package nonisolated func preparedState(at files: [[String]]) -> PreparedState? {
        preparedStates.withLock { all in all.last { $0.name == files.first?.first }?.state }
    }

    /// Keeps only the newest state that leads to each of these snapshots.
    ///
    /// - Parameters:
    ///   - snapshots: the files of each, by former worker.
    ///   - shares: see ``PreparedState/init(shares:on:)``.
    package func keepPreparedStates(leadingTo snapshots: [[[String]]], shares: [[Bool]]) {
        preparedStates.withLock { all in
            let kept: [Int] = snapshots.compactMap { files in
                all.lastIndex { $0.state.leads(to: files, shares: shares) }
            }
            all = Set(kept).sorted().map { all[$0] }
        }
    }

    package func dropPreparedStates() { preparedStates.withLock { $0 = [] } }

    /// Adds the prepared state of a snapshot. That runs on a thread of its own, which gets only the time that others leave.
    ///
    /// - Parameter files: those of each former worker, the newest first.
    package func advancePreparedState(to files: [[String]], units: [PreparedUnit], shares: [[Bool]])
        async throws(SnapshotError)
    {
        guard let disk: ColdDisk = .shared, let name: String = files.first?.first else { return }
        let known: [PreparedState] = preparedStates.withLock { $0.map(\.state) }
        let last: PreparedState =
            known.last { $0.leads(to: files, shares: shares) }
            ?? PreparedState(shares: shares, on: known.last?.disk ?? disk.forPreparedState())
        let fetched: Fetched = try await fetch(SnapshotSource(epoch: 0, clock: nil, owners: [], files: files))
        let stop = StopFlag()
        let outcome: Result<PreparedState, StateError> = await withTaskCancellationHandler {
            await withCheckedContinuation { continuation in
                SystemThread.start("prepare") {
                    _ = nice(19)
                    continuation.resume(
                        returning: Result { () throws(StateError) in
                            try Self.advance(last, to: files, units: units, from: fetched, stop: stop)
                        })
                }
            }
        } onCancel: {
            stop.isSet.store(true, ordering: .relaxed)
        }
        let state: PreparedState
        do throws(StateError) { state = try outcome.get() } catch { throw SnapshotError(error.message) }
        preparedStates.withLock { $0.append((name, state)) }
    }

    private final class StopFlag: Sendable {
        let isSet = Atomic<Bool>(false)
    }

    private static func advance(
        _ last: PreparedState, to chains: [[String]], units: [PreparedUnit], from fetched: Fetched, stop: StopFlag
    ) throws(StateError) -> PreparedState {
        var opened: [String: SnapshotFile] = [:]
        func attempt<Value>(_ body: () throws(SnapshotError) -> Value) throws(StateError) -> Value {
            guard !stop.isSet.load(ordering: .relaxed) else { throw StateError("it is no longer needed") }
            do throws(SnapshotError) { return try body() } catch { throw StateError(error.message) }
        }
        return try last.advanced(to: chains, units: units) { name, table throws(StateError) in
            let file: SnapshotFile = try attempt { () throws(SnapshotError) in
                if let known: SnapshotFile = opened[name] { return known }
                let new: SnapshotFile = try fetched.file(name)
                try new.checkName()
                return new
            }
            opened[name] = file
            return file.blocks.filter { $0.table == table }.map { block in
                PreparedState.Block(kind: block.kind, list: block.list, vnodes: block.vnodes) { () throws(StateError) in
                    try attempt { () throws(SnapshotError) in try file.rows(of: block) }
                }
            }
        }
    }
}
