internal import Actors
internal import Cluster
package import Dataflow
internal import Log

/// On the driver: hands out the numbers of serial and identity columns, each at most once.
///
/// A number is handed out only after the log says that it is reserved. The next writer begins behind the reserved ones.
@NodeActor final class Numbering {
    /// By table and column. Each record of the topic has all that are reserved.
    private typealias Numbers = [String: [String: Int64]]

    private let context: NodeContext
    private let control: ControlLog
    private let lockServer: LockServer
    /// The epoch of the writer that the numbers were read for.
    private var epoch: Int64?
    private var next: Numbers = [:]
    /// The first numbers that are not reserved.
    private var reserved: Numbers = [:]
    private var end: Int64 = 0
    private var isBusy: Bool = false

    private static let partition = TopicPartition(SystemTopic.prefix + "numbers", 0)
    /// So many numbers may be skipped after a restart.
    private static let ahead: Int64 = 32

    nonisolated init(_ context: NodeContext, control: ControlLog, lockServer: LockServer) {
        self.context = context
        self.control = control
        self.lockServer = lockServer
    }

    /// The first of the numbers. nil if none was drawn before, and the request has no start.
    func draw(_ given: NumberDraw) async throws(CoordinationError) -> Int64? {
        let draw: NumberDraw = given.first(of: control.state.catalog[given.table]?.schema)
        while isBusy { try await context.pause(.milliseconds(1)) }
        isBusy = true
        defer { isBusy = false }
        let writer: any LogWriter = try await lockServer.writer()
        if epoch != writer.epoch { try await read(for: writer) }
        let table: String = draw.table.rawValue
        guard let first: Int64 = draw.restarts ? draw.start : next[table]?[draw.column] ?? draw.start else {
            return nil
        }
        let following: Int64 = Int64(clamping: Int128(first) + Int128(draw.span))
        if draw.restarts || following > reserved[table]?[draw.column] ?? .min {
            let live: [RelationID] = control.state.catalog.ordered.map { $0.schema?.lineage?.first ?? $0.id }
            var wanted: Numbers = reserved.filter { [live = Set(live)] in live.contains(RelationID($0.key)) }
            let ahead: Int128 = Int128(Self.ahead) * Int128(draw.step ?? 1)
            wanted[table, default: [:]][draw.column] = Int64(clamping: Int128(following) + ahead)
            try await write(wanted, with: writer)
        }
        next[table, default: [:]][draw.column] = following
        return first
    }

    private func read(for writer: any LogWriter) async throws(CoordinationError) {
        try await context.createTopic(Self.partition.topic)
        let last: RecordBatch? = try await context.once { [context] () async throws(LogError) in
            try await context.log.last(1, of: Self.partition).last
        }
        do {
            reserved =
                try last?.records.records.last?.value.map { try CBORDecoder().decode(Numbers.self, from: $0) } ?? [:]
        } catch {
            throw CoordinationError(.log, "the last record of \(Self.partition) cannot be read: \(error)")
        }
        (next, end, epoch) = (reserved, last?.end ?? 0, writer.epoch)
    }

    private func write(_ wanted: Numbers, with writer: any LogWriter) async throws(CoordinationError) {
        var records: RecordSet = RecordSet()
        do {
            records.append(value: try CBOREncoder().encode(wanted))
        } catch {
            throw CoordinationError(.log, "the reserved numbers cannot be written: \(error)")
        }
        let append: PartitionAppend = PartitionAppend(partition: Self.partition, records: records, neededFrom: end - 1)
        do throws(LogError) {
            end = try await writer.append([append], idempotency: nil).frontier(of: [append])[Self.partition]
        } catch {
            guard error.code == .fenced || error.code == .indefinite else { throw CoordinationError(error) }
            lockServer.giveUp(writer)
            throw CoordinationError(.superseded, "no numbers could be reserved: \(error.message)")
        }
        reserved = wanted
        next = next.filter { wanted[$0.key] != nil }
    }
}

extension NumberDraw {
    /// The same for the table's first version, whose numbers all later ones go on with.
    package func first(of table: TableSchema?) -> NumberDraw {
        guard let lineage = table?.lineage else { return self }
        var draw: NumberDraw = self
        (draw.table, draw.column) = (lineage.first ?? self.table, lineage.firstNames?[column] ?? column)
        return draw
    }
}
