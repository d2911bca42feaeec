internal import Actors
internal import Cluster
package import Log

// When a backup is restored, the result is a copy of the original log. That copy still lists the original cluster's
// nodes as members, and would repeat the numbers of the pipeline's steps (epochs) that the original has used since the
// backup. Before the first node starts on the copy, these functions record that the old nodes have left, and skip those
// numbers. Nothing else may use the log during these steps.

extension StartCheck {
    /// The topics of the log that tables read.
    package var storedTopics: Set<String> { Set(state.orderedTopics.filter(\.plan.origin.isStored).map(\.plan.name)) }

    /// Records that the original's nodes have left. Otherwise the copy's nodes would call them, and wait for them.
    package func endIncarnations(in log: any EventLog) async throws {
        var records = RecordSet()
        for registration in state.cluster.registrations {
            let leave = ClusterRecord.Leave(author: registration.node.incarnation, reason: "this is a copy of its log")
            records.append(value: try ControlCodec.encode(.cluster(.leave(leave))))
        }
        guard records.count > 0 else { return }
        _ = try await log.openWriter(SystemTopic.prefix + "copy").append(
            [PartitionAppend(partition: SystemTopic.control, records: records)], idempotency: nil)
    }

    /// Skips the numbers of all epochs that the original can have reached since: one for each 100 microseconds, plus a
    /// margin for clocks that differ. Sinks name their files and requests by epochs, and must not use a name twice.
    package func skipEpochs(in log: any EventLog) async throws {
        guard var (record, time) = last else { return }
        time = max(WallClock.microseconds - time, 0)
        let writer = try await log.openWriter(SystemTopic.prefix + "coordinator")
        record.epoch += time / 100 + 1_000_000
        record.term = Term(writer.epoch)
        var epochs = EpochLog()
        var append: PartitionAppend = try epochs.append(record)
        // The new record does not follow the earlier records, so they are deleted.
        append.neededFrom = .max
        _ = try await writer.append([append], idempotency: nil)
    }
}
