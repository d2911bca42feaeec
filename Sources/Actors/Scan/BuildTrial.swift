package import Dataflow
internal import Log
internal import Reading

/// What operators take for the first records of their tables, found by running copies of them.
///
/// Each round doubles the records that were read. The trial ends with the records, or after about two seconds.
package struct BuildTrial: Sendable {
    /// The records of a source node. Its parts are all that a build would read.
    package struct Input: Sendable {
        let source: OperatorID
        let log: TableLog

        package init(source: OperatorID, log: TableLog) { (self.source, self.log) = (source, log) }
    }

    /// A node after the last round.
    package struct Figures: Sendable {
        /// Of its state. For a view they are its rows, and for a source the records that were read.
        package var entries: Int = 0
        /// The same before the last round that brought it rows.
        package var entriesBefore: Int = 0
        package var bytes: Int = 0
        package var seconds: Double = 0
        fileprivate var rowsIn: Int64 = 0
    }

    /// Empty if even the first round was too much.
    package private(set) var nodes: [OperatorID: Figures] = [:]
    /// How many records each source has.
    package private(set) var records: [OperatorID: Int64] = [:]

    private static let firstRecords: Int64 = 512
    /// No round begins beyond these, and one that takes four times as much is given up.
    private static let budget: (time: Duration, bytes: Int) = (.seconds(1), 32 << 20)

    /// - Parameter graph: in topological order, without sinks.
    package static func run(_ graph: [GraphNode], _ inputs: [Input]) async -> BuildTrial {
        let thread: OwnThread = OwnThread()
        do throws(ConnectorError) {
            return try await thread.run { await BuildTrial(graph, inputs) }
        } catch { return BuildTrial() }
    }

    private init() {}

    private init(_ graph: [GraphNode], _ inputs: [Input]) async {
        let (copy, began): (TrialWorker, ContinuousClock.Instant) = (TrialWorker(), .now)
        for input in inputs { records[input.source] = input.log.parts.reduce(0) { $0 + Int64($1.offsets.count) } }
        let most: Int64 = records.values.max() ?? 0
        var (done, next): (Int64, Int64) = (0, min(Self.firstRecords, most / 2))
        if copy.install(graph, until: began.advanced(by: Self.budget.time * 4), bytesMax: 4 * Self.budget.bytes) {
            while await copy.run(inputs, done..<next, of: records) {
                note(copy)
                guard next < most, .now - began < Self.budget.time, copy.bytes < Self.budget.bytes else { break }
                (done, next) = (next, max(2 * next, 1))
            }
        }
        for input in inputs { await input.log.reader?.close() }
    }

    private mutating func note(_ copy: TrialWorker) {
        for found in copy.worker.statistics() {
            var own: Figures = nodes[found.id] ?? Figures()
            let (view, read): (ViewTable?, (records: Int, time: Duration)?) = (
                copy.outlets.views[found.owner].flatMap { copy.viewNodes.contains(found.id) ? $0 : nil },
                copy.read[found.id]
            )
            if found.rowsIn > own.rowsIn { own.entriesBefore = own.entries }
            (own.rowsIn, own.bytes) = (found.rowsIn, view?.byteCount ?? found.stateBytes)
            own.entries = read?.records ?? view?.distinctCount ?? found.stateEntries
            own.seconds = Double(found.nanoseconds) / 1e9 + (read?.time ?? .zero) / .seconds(1)
            nodes[found.id] = own
        }
    }
}

/// The copies of a trial.
private final class TrialWorker {
    let worker: Worker = Worker(index: 0, workerCount: 1)
    let outlets: TrialViews = TrialViews()
    private(set) var viewNodes: Set<OperatorID> = []
    /// By source.
    private(set) var read: [OperatorID: (records: Int, time: Duration)] = [:]
    private var watermarks: [RelationID: Int64] = [:]
    private var isOver: Bool = false
    private var looks: Int = 0

    var bytes: Int { outlets.views.values.reduce(worker.stateBytes) { $0 + $1.byteCount } }

    /// Returns whether it could.
    func install(_ graph: [GraphNode], until end: ContinuousClock.Instant, bytesMax: Int) -> Bool {
        do throws(GraphError) { try worker.install(graph, outlets: outlets) } catch { return false }
        for node in graph { if case .view = node.kind { viewNodes.insert(node.id) } }
        worker.clock = { MonotonicClock.nanoseconds }
        worker.pause = { [unowned self] in
            looks += 1
            guard looks % 16 == 0, .now > end || bytes > bytesMax || Task.isCancelled else { return }
            isOver = true
            worker.end()
        }
        return true
    }

    /// One epoch with these of each table's records. Returns whether it was finished.
    func run(_ inputs: [BuildTrial.Input], _ range: Range<Int64>, of records: [OperatorID: Int64]) async -> Bool {
        worker.beginEpoch(watermarks: watermarks, clock: WallClock.microseconds)
        for input in inputs {
            let total: Double = Double(max(records[input.source] ?? 0, 1))
            for var part in input.log.parts {
                let all: Range<Int64> = part.offsets
                func offset(_ count: Int64) -> Int64 {
                    all.lowerBound + Int64(min(Double(count) / total, 1) * Double(all.count))
                }
                part.offsets = offset(range.lowerBound)..<offset(range.upperBound)
                do throws(QueryError) { try await feed(part, input) } catch { return false }
            }
        }
        worker.finishSources { watermarks }
        return !isOver && worker.isEpochComplete
    }

    private func feed(_ part: TableLog.Part, _ input: BuildTrial.Input) async throws(QueryError) {
        let cursor: RecordCursor = RecordCursor(part, of: input.log, needed: nil)
        var own: (records: Int, time: Duration) = read[input.source] ?? (0, .zero)
        while !cursor.isAtEnd, !isOver {
            let began: ContinuousClock.Instant = .now
            let rows: Delta? = try await cursor.next()
            own.time += .now - began
            if let rows, rows.count > 0 { worker.push(rows, source: input.source) }
        }
        read[input.source] = (own.records + part.offsets.count, own.time)
        let table: RelationID = input.log.schema.id
        if let time: Int64 = cursor.highestEventTime { watermarks[table] = max(watermarks[table] ?? .min, time) }
    }
}

private final class TrialViews: OutletProvider {
    private final class Rows: Outlet {
        private let table: ViewTable

        init(_ table: ViewTable) { self.table = table }

        func consume(_ delta: Delta) {
            table.apply(delta, epoch: 0)
            table.forget(before: 0)
        }
    }

    private(set) var views: [RelationID: ViewTable] = [:]

    func outlet(view: OperatorKind.View, types: [DataType]) -> any Outlet {
        let table: ViewTable = ViewTable(types: types, key: view.key)
        views[view.id] = table
        return Rows(table)
    }

    func outlet(sink: OperatorKind.Sink, types: [DataType]) -> any Outlet { Nowhere() }
    func errorOutlet(owner: RelationID) -> any Outlet { Nowhere() }
}
