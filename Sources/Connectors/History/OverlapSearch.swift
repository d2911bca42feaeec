internal import Actors
internal import Dataflow
internal import Log
internal import Synchronization

/// Checks that no records are lost at the *seam*, the event time at which a source switches from its history files to
/// its live input. It previews the live input, without appending anything, and looks for the records that the files
/// have near the seam.
final class OverlapSearch: RecordFilter {
    struct Findings: Sendable {
        /// The files' records that were not found.
        var counts: SeamCounts
        /// The earliest event time of the live input.
        var earliest: Int64?
        /// Whether the search has seen all that the live input has.
        var hasSeenAll: Bool = false
        /// Set once the live input can give nothing more.
        fileprivate var ending: Result<Void, ConnectorError>?
    }

    private let table: FedTable
    private let findings: Mutex<Findings>
    private let updates = AsyncSignal()

    init(for counts: SeamCounts, _ table: FedTable) {
        self.table = table
        findings = Mutex(Findings(counts: counts))
    }

    /// Returns once all records are found, the live input has ended, or `isEnough` says so.
    func run(in source: any ConnectorSource, _ task: SourceTask, until isEnough: (Findings) -> Bool)
        async throws(ConnectorError) -> Findings
    {
        let preview: Task<Void, Never> = Task {
            let ending: Result<Void, ConnectorError>
            do throws(ConnectorError) {
                try await DedicatedThread().run { () async throws(ConnectorError) in
                    try await source.preview(task, through: self)
                }
                ending = .success(())
            } catch { ending = .failure(error) }
            findings.withLock { $0.ending = ending }
            updates.notify()
        }
        var found: Findings = findings.withLock { $0 }
        while !Task.isCancelled, !found.counts.isEmpty, found.ending == nil, !isEnough(found) {
            await updates.wait(atMost: .seconds(1))
            found = findings.withLock { $0 }
        }
        preview.cancel()
        await preview.value
        guard !Task.isCancelled else { throw .cancelled }
        if !found.counts.isEmpty { try found.ending?.get() }
        return found
    }

    func screen(_ records: RecordSet) -> RecordSet {
        let times: [Int64] = EventTimeReader(table.schema).times(of: records, appendTime: WallClock.microseconds)
            .compactMap(\.self)
        let isDone: Bool = findings.withLock { found in
            for time in times { found.counts.remove(time) }
            if let least: Int64 = times.min() { found.earliest = min(found.earliest ?? .max, least) }
            return found.counts.isEmpty
        }
        if isDone { updates.notify() }
        return RecordSet()
    }

    func note(_ lag: SourceLag) {
        guard lag.records == 0 else { return }
        findings.withLock { $0.hasSeenAll = true }
        updates.notify()
    }
}
