internal import Actors
internal import Cluster
internal import Dataflow
internal import Log

// After a crash, the pipeline must return to exactly the state that clients have seen. So the log has an internal topic
// with one record for each epoch (one numbered step of the pipeline), which says how far that epoch has read.
//
// Only the driver, the node that begins and commits epochs, writes this topic. When a generation (a new assignment of
// work to the nodes) begins, `open` takes the topic over and finds the epoch and snapshot to continue from. After that,
// `append` records each new epoch.

extension Generations {
    /// Opens the streams of rows between the nodes, becomes the only writer of the epochs' topic, and finds the epoch
    /// and the snapshot from which the generation continues.
    func open(_ part: Part) async throws(CoordinationError) -> EpochDriver.Opening {
        try await openEdges(of: part)
        for remote in part.remotes { try await remote.connect() }
        let cutOff: Set<NodeID> = membership.membersWithoutLog
        async let release: Void = appends.releaseOthers(and: cutOff)
        let writer = try await context.openWriter("coordinator")
        do { try await release } catch { throw error as? CoordinationError ?? CoordinationError(.stopped, "\(error)") }
        current.epochWriter = writer
        current.epochLog = try await readEpochs()
        let (last, beforeLast): (EpochRecord?, EpochRecord?) = (current.epochLog.last, current.epochLog.beforeLast)
        try await ticks.find()
        let clock: Int64? = if let last { try await ticks.time(at: last.frontier) } else { nil }
        try await control.readOn()
        try await suspendTrapping()
        let (sinks, unreadable) = try await sinks.open()
        snapshots.beginRun(of: Term(writer.epoch))
        var snapshot: SnapshotStart? = try await handedOverStart(after: last, sinks: sinks, part)
        if snapshot == nil {
            snapshot = try await snapshots.start(last, clock: clock, sinks: sinks, owners: part.placement.owners)
        }
        var opening = EpochDriver.Opening(
            term: Term(writer.epoch), last: last, clock: clock, sinks: sinks, snapshot: snapshot)
        (opening.unreadableSinks, opening.beforeLast) = (unreadable, beforeLast)
        if context.cluster != nil { opening.earlier = current.epochLog.earlier }
        opening.owners = part.placement.owners
        return opening
    }

    /// Reads the newest epochs, and waits while the log does not answer.
    private func readEpochs() async throws(CoordinationError) -> EpochLog {
        let log: EpochLog = try await EpochLog.read(context, waits: true)
        try log.checkNewest()
        return log
    }

    func append(_ record: EpochRecord) async throws(CoordinationError) {
        guard let epochWriter = current.epochWriter else {
            preconditionFailure("epochs begin after the writer is open")
        }
        var record: EpochRecord = record
        record.clock = try await ticks.time(at: record.frontier)
        let append: PartitionAppend = try current.epochLog.append(record)
        let result = try await context.retrying { () async throws(LogError) in
            do throws(LogError) {
                return try await epochWriter.append([append], idempotency: nil)
            } catch {
                // Callers that change the catalog or want a snapshot wait for an epoch. They must not wait until
                // somebody makes room on the disk.
                if error.code == .diskFull {
                    snapshots.end(CoordinationError(error))
                    changes.end(
                        CoordinationError(
                            .diskFull,
                            "the change is recorded, and takes effect once the log's disk has free space: \(error.message)"
                        ))
                }
                throw error
            }
        }
        current.epochLog.stored(at: result.firstOffsets.first ?? 0, count: append.count)
    }
}
