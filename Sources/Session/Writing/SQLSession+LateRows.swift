internal import Actors
internal import Coordination
internal import Dataflow
internal import Log
internal import Reading
internal import SQL

// A table with an event time column can refuse records that are "late": too far behind the newest event time that it
// has seen. When the table reads a late record from the log, it sets the record aside as a dead letter and gives no
// row. A client whose INSERT has succeeded must not lose a row in this way. So before COMMIT appends the transaction's
// rows to the log, it uses this file to try them against the table's current event times, and fails if a row would be
// late.

extension SQLSession {
    /// Waits until the worker threads have read the table up to `end`, so that the event times which they report
    /// include these records.
    func awaitReading(of table: TableSchema, upTo end: Frontier?, in ended: Transaction) async throws(SessionError) {
        guard let end, !isPrivate(table.id, in: ended) else { return }
        _ = try await backend.read(
            [], for: nil, after: end, needsClock: false, timeout: min(settings.waitLimit, deadline - .now), watched: nil
        )
    }

    /// Chooses the partition for the transaction's rows, and fails if one of them would be late there.
    /// The workers must have read the topic to its end, and other input must be held back.
    func refuseLateRows(of table: TableSchema, in ended: Transaction) async throws(SessionError) {
        guard var records: TopicRecords = ended.work.topics[table.topic]?.records else { return }
        var problem: AppendValidation.Problem?
        do throws(CoordinationError) {
            var partitions: [Origins] =
                isPrivate(table.id, in: ended)
                ? [] : try await backend.runtime.origins(of: ended.work.firstVersion(of: table.id))
            partitions = partitions.enumerated().map { $1.forNextRecord(of: table, in: $0) }
            // A transaction that changes the catalog gets no fixed partition. If this session fails, another node (the
            // driver) appends the rows, and chooses the partition by itself.
            if ended.work.operations.isEmpty, ended.work.amendments.isEmpty, records.partition == nil {
                records.partition = try await backend.runtime.choosePartition(of: table.topic)
            }
            if let chosen: Int = records.partition, chosen < partitions.count { partitions = [partitions[chosen]] }
            for origins in partitions.isEmpty ? [Origins()] : partitions where problem == nil {
                problem = try records.firstRefusal(by: table, after: origins)
            }
        } catch { throw SessionError(error) }
        if let problem { throw problem.error(ofTable: await catalogForRows().name(of: table.id)) }
        ended.work.topics[table.topic]?.records = records
    }
}

extension TransactionWork.Rows {
    /// Rows are not checked if they would still be in time after this many microseconds, whatever others append until
    /// then.
    private static let safetyMargin: Int64 = 30_000_000

    /// The tables that statements have written these rows to, unless the clock shows that no row can be late in them.
    func tablesThatMayFindThemLate(_ catalog: Catalog) -> [TableSchema] {
        guard let earliestTime else { return [] }
        let appendTime: Int64 = WallClock.microseconds + Self.safetyMargin
        let written: [TableSchema] = tables.sorted().compactMap {
            (catalog[catalog.serving(for: $0)] ?? catalog.successor(of: $0))?.schema
        }
        return written.filter { table in
            table.lateTime != nil && earliestTime < table.timeThatIsNeverLate(at: appendTime)
        }
    }
}

extension TopicRecords {
    /// Returns the first record that the table would refuse. `origins` has the event times that the partition's earlier
    /// records have reached.
    fileprivate func firstRefusal(
        by table: TableSchema, after origins: Origins
    ) throws(CoordinationError) -> AppendValidation.Problem? {
        let decoder = SourceDecoder(schema: table.present, partition: 0, origins: origins)
        decoder.needs = table.sourceColumns.map { _ in .nothing }
        var offset: Int64 = 0
        var problem: AppendValidation.Problem?
        try forEachPart { part in
            // A record raises the highest event time at most to its append time, and the append is still to come.
            part.forEachBatch(from: offset, appendTime: WallClock.microseconds + 1_000_000) { raw in
                guard problem == nil else { return }
                let dead: Delta = decoder.decode(raw).dead
                guard dead.count > 0, case .text(let code) = dead.columns[4].datum(at: 0),
                    case .text(let reason) = dead.columns[5].datum(at: 0)
                else { return }
                let record: String = WriteTarget.text([dead.columns[6]], 0)
                problem = AppendValidation.Problem(record: 0, code: code, message: "\(reason): \(record)")
            }
            offset += Int64(part.count)
        }
        return problem
    }
}
