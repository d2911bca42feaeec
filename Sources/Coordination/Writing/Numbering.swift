internal import Actors
internal import Cluster
package import Dataflow
internal import Log

/// Hands out the numbers of serial and identity columns. An `INSERT` may run on any node, and no two rows may get the
/// same number. So this class is active on only one node, the *driver*, which leads the cluster's processing.
///
/// Numbers are reserved in small blocks, and a number is handed out only after its reservation is durable in the log. A
/// new driver begins after the reserved numbers. So a restart can leave a gap, but never repeats a number.
@NodeActor final class Numbering {
    /// A number for each table and column. Each record of the topic holds all reservations, so only the last is needed.
    private typealias Numbers = [String: [String: Int64]]

    private let context: NodeContext
    private let control: ControlLog
    private let lockServer: LockServer
    /// The generation number (``LogWriter/epoch``) of the log writer for which the reservations were read. With a new
    /// writer, they are read again.
    private var epoch: Int64?
    private var next: Numbers = [:]
    /// The first numbers that are not reserved.
    private var reserved: Numbers = [:]
    private var end: Int64 = 0
    private var isBusy: Bool = false

    private static let partition = TopicPartition(SystemTopic.prefix + "numbers", 0)
    /// How many numbers are reserved in advance, and so may be skipped after a restart.
    private static let ahead: Int64 = 32

    nonisolated init(_ context: NodeContext, control: ControlLog, lockServer: LockServer) {
        self.context = context
        self.control = control
        self.lockServer = lockServer
    }

    /// Draws numbers, and returns the first. Returns nil if the column has never had a number and the request names no
    /// start.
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
    /// Translates the request to the table's first version. A changed table is a new version with its own id, and all
    /// later versions continue the numbers of the first.
    package func first(of table: TableSchema?) -> NumberDraw {
        guard let lineage = table?.lineage else { return self }
        var draw: NumberDraw = self
        (draw.table, draw.column) = (lineage.first ?? self.table, lineage.firstNames?[column] ?? column)
        return draw
    }
}
