internal import Actors
package import Dataflow
internal import Log
internal import Reading
internal import Synchronization

/// Says of records that were just appended whether they will be late, without waiting for the workers.
///
/// It judges them as the workers will, if it knows all records before them: from the workers' reports, and from this
/// node's own appends. Otherwise a record is sure to be in time only if no earlier one can be far enough ahead.
package final class LateForecast: Sendable {
    package enum Disposition: Sendable {
        case late, unknown
    }

    /// What the records below an offset have said.
    private struct Known {
        var end: Int64 = 0
        var origins: Origins = Origins()
    }

    /// By table, for each partition.
    private let known: Mutex<[RelationID: [Known]]> = Mutex([:])

    /// Takes the reports that are further than what it knows. Call it before each append.
    func learn(_ topic: ControlState.Topic, _ reports: SourceReports, _ catalog: CatalogState) {
        known.withLock { known in
            for table in topic.tables where table.schema.lateTime != nil {
                let id: RelationID = table.schema.id
                if known[id]?.count != topic.partitionCount {
                    known = known.filter { catalog[$0.key] != nil }
                    known[id] = Array(repeating: Known(), count: topic.partitionCount)
                }
                for partition in topic.partitions {
                    guard let report: SourceReport = reports[id, partition],
                        report.position > known[id]?[partition.partition].end ?? .max
                    else { continue }
                    known[id]?[partition.partition] = Known(end: report.position, origins: report.times)
                }
            }
        }
    }

    /// - Parameter times: the event time of each record of the append. nil for those that the table refuses anyway.
    /// - Parameter requests: those that the append was made of.
    /// - Parameter body: gets the records that are late or may be, with the message of their dead letters.
    package func judge(
        _ times: [Int64?], of table: TableSchema, _ receipt: AppendReceipt, _ requests: [AppendRequest],
        _ body: (_ record: Int, _ disposition: Disposition, _ message: String) -> Void
    ) {
        guard let eventTime: TableSchema.EventTime = table.lateTime, times.count == receipt.locations.count else {
            return
        }
        let appendTime: Int64 = receipt.appendTime ?? WallClock.microseconds
        let seenMax: Int64 = table.highestTimeMax(at: appendTime)
        let sure: Int64 = table.timeThatIsNeverLate(at: appendTime)
        known.withLock { known in
            var partitions: [Known] = known.removeValue(forKey: table.id) ?? []
            defer { known[table.id] = partitions }
            var first: Int = 0
            // The partitions that have come to the table's present rule.
            var adopted: Set<Int> = []
            for request in requests {
                for record in first..<first + request.count {
                    let (place, offset) = (receipt.locations[record].partition, receipt.locations[record].offset)
                    guard !receipt.isRepeated, place < partitions.count, partitions[place].end == offset else {
                        if times[record] ?? .max < sure { body(record, .unknown, "") }
                        continue
                    }
                    partitions[place].end += 1
                    if table.timeRules != nil, adopted.insert(place).inserted {
                        partitions[place].origins = partitions[place].origins.forNextRecord(of: table, in: place)
                    }
                    if let origin: Origin = request.origin {
                        partitions[place].origins.apply(.only(origin))
                    } else {
                        partitions[place].origins.passUnmarked()
                    }
                    guard let time: Int64 = times[record] else { continue }
                    let (highest, seen): (Int64, Int64) = (partitions[place].origins.highest, min(time, seenMax))
                    if time < max(partitions[place].origins.earliest, eventTime.earliest(after: highest)) {
                        body(record, .late, partitions[place].origins.lateMessage)
                    } else {
                        partitions[place].origins.accept(
                            highest: max(highest, seen), least: seen, appendTime: appendTime)
                    }
                }
                first += request.count
            }
        }
    }
}
