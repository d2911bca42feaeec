internal import Actors
internal import Dataflow
internal import Log

/// Two jobs of change data capture that run outside the task which reads the database's change stream:
///
/// - `help` speeds up the first copy of a large table. It runs on other nodes, takes orders for ranges of keys from the
///   main task (see ``ChunkLease``), reads these rows from the database, and appends them to the log.
/// - `watch` protects a PostgreSQL server's disk. It reports how much WAL the source's replication slot retains, and
///   gives the slot up if that exceeds the user's limit.
extension CaptureSource: AuxiliaryTaskSource {
    private static let watchInterval: Duration = .seconds(2)

    func wantsHelp(_ positions: [String: [UInt8]]) -> Bool { positions[ChunkLease.wanted] != nil }

    func help(as name: String, _ task: SourceTask) async throws(ConnectorError) {
        let session: any DatabaseSession = try await access.connect()
        let server: String = try session.identity()
        while case let positions = try await task.positions(), wantsHelp(positions) {
            let last: ChunkLease.Answer? = try StoredJSON.value(positions[ChunkLease.answerPrefix + name])
            var batch = TaskBatch()
            var answer: ChunkLease.Answer = .init()
            if let order: ChunkLease.Order = try StoredJSON.value(positions[ChunkLease.orderPrefix + name]),
                order.ticket != last?.ticket
            {
                answer.ticket = order.ticket
                do throws(ConnectorError) {
                    guard order.server == server else {
                        throw access.failure("the node reaches another database server than the source does")
                    }
                    try await read(order, session, task, into: &batch, &answer)
                } catch { answer.failure = error.message }
            } else if last != nil {
                try await ConnectorError.sleep(for: ChunkLeases.pollInterval)
                continue
            }
            batch.set(ChunkLease.answerPrefix + name, to: try StoredJSON.bytes(answer))
            try await task.append(batch)
            if let failure: String = answer.failure { throw ConnectorError(failure) }
        }
    }

    private func read(
        _ order: ChunkLease.Order, _ session: any DatabaseSession, _ task: SourceTask, into batch: inout TaskBatch,
        _ answer: inout ChunkLease.Answer
    ) async throws(ConnectorError) {
        guard var fed: FedTable = task.tables.first(where: { $0.schema.topic == order.schema.topic }) else {
            throw ConnectorError("the node does not know \"\(order.schema.name)\" yet")
        }
        fed.schema = order.schema
        let rows = RowEncoder(order.binding, for: fed.schema, isMySQL: session.isMySQL)
        rows.keys = ChunkKeys(rows.fields, of: fed.schema)
        _ = try await session.beginSnapshot(of: order.binding.table, isExact: false)
        let select: String = session.select(rows.fields, from: order.binding.table, where: order.conditions)
        guard try session.read(select, into: rows, bytesMax: TableCopy.chunkBytesMax) else {
            throw ConnectorError("a chunk has more than \(TableCopy.chunkBytesMax >> 20) MiB")
        }
        (answer.offset, answer.rowCount) = (try session.endSnapshot(), rows.mark.count)
        batch.add(chunk: rows, to: fed)
        answer.refused = rows.refused.hashes
    }

    func watch(token: String, _ positions: [String: [UInt8]], report: @Sendable (Int64?) async -> Void)
        async throws(ConnectorError)
    {
        guard access.kind.spelling != .mySQL else { return }
        let session: any DatabaseSession = try await access.connect()
        let claim = try SlotClaim(positions, token: token, session)
        guard let stream = claim.stream(of: session, options) as? PostgresStream else { return }
        let known: StreamPosition? = try StoredJSON.value(positions[Self.streamName])
        let offset: UInt64? = try known?.server == session.identity() ? known?.offset : nil
        while true {
            let held: Int64? = try stream.heldBytes()
            await report(held)
            if let held, let limit: Int = SlotLimit.bytes(options), held > limit {
                // The main task may have read on since `positions` was loaded. The next call of `watch` gets newer
                // positions.
                guard try stream.giveUpSlot(readUpTo: offset) else {
                    throw ConnectorError(
                        "the slot \(claim.name) is beyond its limit, but is kept because it was read meanwhile")
                }
                await report(nil)
            }
            try await ConnectorError.sleep(for: Self.watchInterval)
        }
    }
}
