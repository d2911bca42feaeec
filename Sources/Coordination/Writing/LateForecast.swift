internal import Actors
package import Dataflow
internal import Log
internal import Reading
internal import Synchronization

/// A table refuses a record as late if its event time is too far behind the times of earlier records. The workers
/// decide that only after the append has been answered. This type predicts their decision, so that the sender can be
/// told at once which of its records are late.
///
/// Call ``learn(_:_:_:)`` before an append, and ``judge(_:of:_:_:_:)`` after it. If the forecast knows all earlier
/// records of a partition, from the workers' reports and this node's own appends, it decides exactly as the workers
/// will. Otherwise it calls a record's fate unknown, unless the record is so recent that no earlier record can make it
/// late.
package final class LateForecast: Sendable {
    package enum Disposition: Sendable {
        case late, unknown
    }

    /// The event times that a partition's records below the offset `end` have established.
    private struct Known {
        var end: Int64 = 0
        var origins: Origins = Origins()
    }

    /// What is known of each partition, by table.
    private let known: Mutex<[RelationID: [Known]]> = Mutex([:])

    /// Adopts the workers' reports where they are ahead of the forecast. Call this before each append.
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

    /// Predicts which records of an append are late.
    ///
    /// - Parameter times: the event time of each record, with nil for the records that the table refuses anyway.
    /// - Parameter requests: the requests that the append was made of.
    /// - Parameter body: called for each record that is late or may be, with the message of its dead letter.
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
            // The partitions whose known event times have been adapted to the table's present rule.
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
