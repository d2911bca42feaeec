internal import Actors
internal import Dataflow
package import Log

/// Snapshots of the main lane, while its epochs go on. The state at the end of an epoch's step is written in the
/// background. It counts once the epoch is committed and the control log has the manifest.
extension EpochDriver {
    /// The epoch of the snapshot that has begun already. The next later one answers a request that comes now.
    package var begunSnapshot: Epoch { snapshots.epoch ?? .min }

    mutating func wantSnapshot(_ turn: inout Turn) {
        snapshots.isWanted = true
        isForced = true
        turn.effects.append(.hurry)
    }

    /// The workers have the state of the last recorded epoch.
    mutating func beginSnapshots(_ turn: inout Turn) {
        guard let interval = settings.snapshotInterval else { return }
        snapshots.begin(now: turn.now, interval: interval)
        snapshots.isDue = origin == nil
        // After a long replay, there is one even without input, so that the next start is short.
        let begun = origin?.frontier ?? Frontier()
        let replayed = reached.offsets.reduce(0) { $0 + $1.value - begun[$1.key] }
        if replayed > settings.limits.recordsMax { wantSnapshot(&turn) }
    }

    /// What the step of the epoch that begins does for a snapshot.
    mutating func beginSnapshot(_ turn: Turn) -> SnapshotOrder? {
        guard let interval = settings.snapshotInterval, turn.fold.readsSnapshots else { return nil }
        var order = snapshots.order(clock.epoch, now: turn.now, interval: interval)
        order?.packs = turn.fold.readsPackedSnapshots
        order?.derives = turn.fold.derivesViews
        order?.derivesTops = turn.fold.derivesTops
        return order
    }

    /// An epoch is committed. If the workers are putting out its state, it is written now.
    mutating func save(_ turn: inout Turn) {
        guard snapshots.epoch == committed.epoch else { return }
        // Names in changes may stand for relations that the main lane does not have yet.
        let changing = Set(changes.flatMap(\.ids)).union(slices.partial?.views.map(\.key) ?? [])
        let without = turn.fold.catalog.ordered.filter { relation in
            changing.contains(relation.id) || activeSince[relation.id].map { $0 <= committed.epoch } != true
                || lostReason(relation.id, turn.fold) != nil || roster.unreadable.contains(relation.id)
        }
        let manifest = SnapshotManifest(
            epoch: committed.epoch, frontier: committed.frontier.token, clock: committed.clock,
            controlVersion: turn.fold.version, without: without.map(\.sequence), files: snapshots.files)
        let content = SnapshotContent(reports: reports.all, spread: spread.sorted())
        turn.effects.append(.save(manifest, content))
    }

    mutating func saved(_ bytes: Int?, grown: Int, _ turn: inout Turn) {
        snapshots.end(bytes: bytes, grown: grown)
        // Somebody has asked for a later one meanwhile.
        if snapshots.isWanted { wantSnapshot(&turn) }
    }

    /// The relations that the main lane does not begin with, besides idle ones.
    mutating func beginning(
        from snapshot: SnapshotStart?, _ last: EpochRecord?, _ written: [RelationID: SinkRecord], _ fold: ControlState
    ) -> Set<RelationID> {
        guard let snapshot else {
            // The main lane's replay cannot show what a sink has written of a former input.
            let exchanged = roster.sinks.filter { sink in
                written[sink.relation].map { ($0.from ?? $0.to).input != sink.input || $0.to.input != sink.input }
                    == true
            }
            let building = Set(last?.building ?? []).filter { fold.catalog[$0] != nil }
            return fold.dependents(of: building.union(exchanged.map(\.relation)))
        }
        reports.take([StepReport(worker: 0, sources: snapshot.reports, bytesRead: [:])])
        spread = snapshot.spread
        // Another relation may have got a name since the snapshot was chosen.
        let known = snapshot.relations.filter { fold.catalog[$0].map(snapshot.manifest.has) == true }
        return Set(fold.catalog.relations.keys).subtracting(known)
    }
}

extension LaneSetup.Source {
    /// Goes on behind what was read before. Tables of which nothing is known were not read.
    mutating func start(behind reports: SourceReports) {
        tables = tables.compactMap { table in
            var table = table
            var known: [Int: SourceReport] = [:]
            for partition in 0..<partitionCount {
                guard let report = reports[table.schema.id, TopicPartition(name, partition)] else { continue }
                known[partition] = report
                table.start[partition] = max(report.position, table.start[partition] ?? 0)
            }
            table.known = known
            return known.isEmpty ? nil : table
        }
    }
}
