package import Actors
package import Cluster
package import Dataflow
package import Log
package import Reading

/// A snapshot is the saved state of all operators at one epoch (a numbered step of the pipeline). With it, a starting
/// node replays only the later records. The manifest describes one snapshot: how far the log was read, which relations
/// it has, and which files hold it. Manifests are kept in the control log, so all nodes know which snapshots exist.
/// Details that only a start needs are in a separate file: ``SnapshotContent``.
///
/// This file also has the rules by which old snapshots expire, and the control records that register a snapshot and
/// that allow old records to be deleted.
package struct SnapshotManifest: Hashable, Sendable, Codable {
    package var epoch: Epoch
    /// The frontier of the epoch, as a token.
    package var frontier: String
    /// The last tick below the frontier. nil before the first.
    package var clock: Int64?
    /// The control version whose relations the snapshot has.
    package var controlVersion: Int64
    /// The sequence numbers of the relations of that version that the snapshot lacks.
    package var without: [Int64]
    /// The epochs whose files the snapshot needs, its own first. Each adds to the next one in the list.
    package var files: [Epoch]
    /// ``SnapshotChain/wholeBytes`` and ``SnapshotChain/moreBytes`` before this snapshot was written. A start needs
    /// them to add to this snapshot. They are nil in snapshots of release 0.6.0, so the first snapshot after a start
    /// from such a one is whole.
    package var wholeBytesBefore: Int?
    package var moreBytesBefore: Int?
    /// The files of cold state have nothing of rows that had gone by this epoch. nil if that is not known.
    package var coldSince: Epoch?
    /// The generations that have handed their state over since the oldest of those epochs, the newest first. nil for
    /// none.
    package var earlier: [Run]?
    /// The checkpoints of running backfills, or nil if there are none. Their files stay only while this is the newest
    /// snapshot.
    package var checkpoints: [Checkpoint]?
    /// The views and tables that it lacks because they borrowed the rows of their other versions, and how each gets its
    /// state from that version. nil for none.
    package var loans: [RelationID: Inheritance]?

    // The writer of the snapshot fills in the properties below.

    /// The names of the files of cold state, or nil if there are none.
    package var cold: [String]?
    /// The text that begins the files' names, and the number of the epochs' writer.
    package var run = ""
    package var term: Term = 0
    /// How many workers wrote a file each.
    package var workers = 0
    /// What was written for this snapshot, without the files that it adds to.
    package var bytes = 0
    /// When the snapshot was made, in microseconds since 1970.
    package var time: Int64 = 0
    /// When an operator imported the snapshot, or nil if it was not imported.
    package var imported: Int64?

    package init(
        epoch: Epoch, frontier: String, clock: Int64?, controlVersion: Int64, without: [Int64] = [], files: [Epoch]
    ) {
        (self.epoch, self.frontier, self.clock) = (epoch, frontier, clock)
        (self.controlVersion, self.without, self.files) = (controlVersion, without, files)
    }

    /// Whether the snapshot has the relation's own state.
    package func has(_ relation: Relation) -> Bool {
        // The upper bits of a relation's sequence number are the offset of the record that created it.
        relation.sequence >> 16 <= controlVersion && !without.contains(relation.sequence)
    }

    /// Whether the relation can continue from this snapshot without any earlier record, with its own state or with that
    /// of the version that it borrowed from.
    package func keeps(_ relation: Relation) -> Bool { has(relation) || loans?[relation.id] != nil }

    /// For each worker, the files with its state, the newest first.
    package var stateFiles: [[String]] {
        (0..<workers).map { worker in
            files.compactMap { epoch in
                guard let former: Run = earlierRun(of: epoch) else {
                    return SnapshotFile.Owner(run: run, epoch: epoch, worker: worker).file
                }
                guard let number: Int = former.workers.dropFirst(worker).first, number >= 0 else { return nil }
                return SnapshotFile.Owner(run: former.name, epoch: epoch, worker: number).file
            }
        }
    }

    /// All files that the snapshot needs.
    package var allFiles: [String] {
        [SnapshotFile.Owner(run: run, epoch: epoch, worker: -1).file] + stateFiles.flatMap { $0 } + (cold ?? [])
    }
}

extension SnapshotManifest {
    /// Daily snapshots stay for a week unless tables have a retention, and for a month at most.
    private static let (keptDays, keptDaysMax): (Int64, Int64) = (7, 31)

    /// Returns the epochs of the snapshots that may be deleted. The `last` snapshots stay, and so does the newest
    /// snapshot of each recent day. Imported snapshots stay for a day.
    ///
    /// - Parameter retention: the shortest one of all tables, in microseconds. An older snapshot would hold it up.
    package static func expired(_ snapshots: [SnapshotManifest], last: Int? = nil, retention: Int64? = nil) -> [Epoch] {
        let day: Int64 = 86_400_000_000
        let now = snapshots.last?.time ?? 0
        let since = retention.map { now - min($0, keptDaysMax * day) } ?? (now / day - keptDays + 1) * day
        var kept = Set(snapshots.suffix(last ?? SnapshotSettings.keptDefault).map(\.epoch))
        for those in Dictionary(grouping: snapshots.filter { $0.time >= since }, by: { $0.time / day }).values {
            if let newest = those.map(\.epoch).max() { kept.insert(newest) }
        }
        let recently = max(since, now - day)
        kept.formUnion(snapshots.filter { $0.imported ?? .min >= recently }.map(\.epoch))
        return snapshots.map(\.epoch).filter { !kept.contains($0) }
    }

    /// The oldest snapshots that must go for the others to fit, and the bytes that are left. Shared files count once.
    package static func surplus(
        of snapshots: [SnapshotManifest], but needed: Set<Epoch>, sizes: [String: Int], bytesMax: Int
    ) -> (epochs: [Epoch], bytes: Int) {
        var gone: [Epoch] = []
        var bytes: Int {
            Set(snapshots.filter { !gone.contains($0.epoch) }.flatMap(\.allFiles)).reduce(0) {
                $0 + sizes[$1, default: 0]
            }
        }
        for snapshot in snapshots where !needed.contains(snapshot.epoch) && bytes > bytesMax {
            gone.append(snapshot.epoch)
        }
        return (gone, bytes)
    }
}

/// What a start needs of a snapshot besides the workers' files.
package struct SnapshotContent: Hashable, Sendable, Codable {
    /// For each vnode, the number of the worker that had it.
    package var owners: [Int32] = []
    /// What was read of each partition, for each table.
    package var reports: [SourceReport]
    /// Nodes whose state has moved before (``StateMove``), in order.
    package var spread: [OperatorID]

    package init(reports: [SourceReport], spread: [OperatorID] = []) {
        (self.reports, self.spread) = (reports, spread)
    }
}

extension ControlRecord {
    /// Registers a new snapshot, or gives up old ones, or both.
    package struct Snapshot: Hashable, Sendable, Codable {
        /// See ``Change/author``.
        package var author: Incarnation?
        /// The new snapshot, or nil if the record only gives up old ones.
        package var made: SnapshotManifest?
        /// The epochs of snapshots that are no longer kept.
        package var gone: [Epoch]

        package init(made: SnapshotManifest?, gone: [Epoch] = [], author: Incarnation? = nil) {
            (self.made, self.gone, self.author) = (made, gone, author)
        }
    }

    /// Records below these offsets may be deleted.
    package struct Trim: Hashable, Sendable, Codable {
        /// See ``Change/author``.
        package var author: Incarnation?
        /// The offsets, as a frontier's token.
        package var below: String
        /// The append time of the newest of these records.
        package var time: Int64?
        /// The highest event times of the deleted records, by table and partition. It is nil if no table has late
        /// records.
        package var highest: [RelationID: [Int: Int64]]?
        /// The origins of the deleted records, where these had origin markers.
        package var origins: [RelationID: [Int: Origins]]?

        package init(below: Frontier, author: Incarnation? = nil) { (self.below, self.author) = (below.token, author) }

        /// Keeps what decides which of the records that are left are late.
        package mutating func keepTimes(of reports: [SourceReport]) {
            var times: [RelationID: [Int: Int64]] = [:]
            var marked: [RelationID: [Int: Origins]] = [:]
            for report in reports {
                let partition: Int = report.partition.partition
                if let time: Int64 = report.highestEventTime { times[report.table, default: [:]][partition] = time }
                if let origins: Origins = report.origins { marked[report.table, default: [:]][partition] = origins }
            }
            (highest, origins) = (times.isEmpty ? nil : times, marked.isEmpty ? nil : marked)
        }
    }
}
