internal import Actors
internal import Dataflow
internal import Log
internal import Reading
internal import Synchronization

/// Filters a source's live input after its history (older records from files) was loaded. The two inputs overlap in
/// time, so this filter drops the live records whose event times the history has covered.
///
/// While a task works through the overlap, such records are duplicates, and are only counted. A record that comes long
/// after that is probably not in the files. It becomes a dead letter, so that it is not lost without a trace.
final class HistorySeam: RecordFilter {
    private struct State {
        let reader: EventTimeReader
        var skipped: Int = 0
        var hasPassedSeam: Bool = false
        /// When the task was first at the end of its input, with a record beyond the history.
        var caughtUp: ContinuousClock.Instant?
    }

    private let covered: ClosedRange<Int64>
    private let table: FedTable
    private let task: SourceTask
    private let state: Mutex<State>

    init(covering covered: ClosedRange<Int64>, _ table: FedTable, _ task: SourceTask) {
        self.covered = covered
        self.table = table
        self.task = task
        state = Mutex(State(reader: EventTimeReader(table.schema)))
    }

    func note(_ lag: SourceLag) {
        state.withLock { if lag.records == 0, $0.hasPassedSeam, $0.caughtUp == nil { $0.caughtUp = .now } }
    }

    func screen(_ records: RecordSet) -> RecordSet {
        let (isCovered, isOverlapOver): ([Bool], Bool) = state.withLock { state in
            let times = state.reader.times(of: records, appendTime: WallClock.microseconds)
            if times.contains(where: { $0 ?? .min > covered.upperBound }) { state.hasPassedSeam = true }
            let isOver = state.caughtUp.map { .now - $0 > .microseconds(table.schema.idleTimeout) } == true
            return (times.map { $0.map(covered.contains) == true }, isOver)
        }
        guard isCovered.contains(true) else { return records }
        var kept = RecordSet()
        var number = 0
        records.forEachRecord { key, value in
            defer { number += 1 }
            guard isCovered[number], let value else { return kept.append(key: key, value: value) }
            if isOverlapOver {
                var refusal: [UInt8] = []
                RefusedRecord.append(value, because: Self.refusal, to: &refusal)
                kept.append(key: key.map { Array($0) }, value: refusal)
            } else if let key, RecordMarker.isMarked(key) {
                // The marks also hold for the records that follow.
                kept.append(key: key, value: nil)
            }
        }
        guard !isOverlapOver else { return kept }
        let skipped = state.withLock { state in
            state.skipped += isCovered.count { $0 }
            return state.skipped
        }
        task.show("\(skipped) live records were skipped, because the history has their times", of: table)
        return kept
    }

    private static let refusal: String =
        "the event time is before \(SourceHistory.untilOption), but the record has come long after the history was loaded"
}
