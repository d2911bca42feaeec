package import Actors
internal import Cluster
package import Dataflow
package import Log

// Once old records are deleted from the log, some state exists only in snapshots, and must not be thrown away. For
// example, a suspended view is missing from new snapshots, so only the last snapshots that contain it can bring it
// back.
//
// This file decides which old snapshots must therefore be kept. It also refuses changes that would leave a sink unable
// to work out what it has written, tells which relations a snapshot can restore, and sets up a dataflow (a running
// graph of operators) to continue from a snapshot.

extension ControlState {
    /// Returns the epochs of the snapshots that may be deleted once the snapshot `made` exists. See
    /// ``SnapshotManifest/expired(_:last:retention:)``.
    package func expiredSnapshots(after made: SnapshotManifest, last: Int?) -> [Epoch] {
        let needed = lastCopies(beside: made)
        return SnapshotManifest.expired(snapshots + [made], last: last, retention: retention).filter {
            needed[$0] == nil
        }
    }

    /// Returns the snapshots to keep for relations that `newest` lacks, each with a relation that needs it. Up to
    /// `count` are kept for a relation, because the very last may be damaged.
    ///
    /// Such a snapshot holds up every retention. So if any table has a retention, relations that can be computed again
    /// keep no snapshot.
    package func lastCopies(beside newest: SnapshotManifest, count: Int = 3) -> [Epoch: Relation] {
        var found: [Epoch: Relation] = [:]
        for relation in catalog.ordered.reversed() where !newest.keeps(relation) {
            var copies: [SnapshotManifest] = snapshots.filter { $0.input(of: relation) != nil || $0.keeps(relation) }
            // No later snapshot has the state that a view with a new start begins with.
            if copies.isEmpty, relation.inheritance?.limits != nil {
                copies = snapshots.filter { begins(relation, with: $0) }
            }
            // From a later snapshot, a table with a key would get fewer values for its added columns.
            if copies.isEmpty, relation.addsColumns, !cutUpsertTables(among: [relation.id]).isEmpty {
                let oldest: Epoch? = snapshots(withRowsOf: [relation.id]).first?.epoch
                copies = snapshots.filter { $0.epoch == oldest }
            }
            // After a crash, a new lookup must begin with the same rows of its tables again.
            if copies.isEmpty, relation.schema == nil,
                case let cut = cutUpsertTables(among: catalog.nodes(ownedBy: [relation.id]).lookedUpTables),
                !cut.isEmpty
            {
                let oldest: Epoch? = snapshots(withRowsOf: cut).first?.epoch
                copies = snapshots.filter { $0.epoch == oldest }
            }
            guard !copies.isEmpty else { continue }
            let isOnlyThere: Bool = readsCutTable(relation.id)
            guard retention == nil || relation.history != nil || isOnlyThere else { continue }
            for copy in copies.suffix(isOnlyThere ? count : 1) { found[copy.epoch] = relation }
        }
        return found
    }

    /// Returns a view or sink that is suspended or being backfilled, and whose state only the snapshot of `epoch` has.
    package func suspendedRelation(onlyIn epoch: Epoch) -> Relation? {
        let idle = idle
        return catalog.ordered.first { relation in
            (idle.contains(relation.id) || snapshots.last?.keeps(relation) != true) && readsCutTable(relation.id)
                && snapshots.filter { $0.input(of: relation) != nil || $0.keeps(relation) }.map(\.epoch) == [epoch]
        }
    }

    package func readsCutTable(_ name: RelationID) -> Bool { tables(under: name).contains { isCut($0.id) } }

    /// Returns why a new version of a sink cannot find out what was written before it. Returns nil if it can, or if it
    /// follows no other version.
    package func obstacle(toFollowing sink: Relation) -> String? {
        guard let inputs = sink.history?.inputs, let input = inputs.last, seeds(of: input) == nil,
            !sink.inheritsAllState,
            // The sink's last batch may come from an earlier input, which no snapshot of this input shows.
            let table = cutTable(neededBy: input.nodes, catalog)
                ?? (!inputs.dropLast().allSatisfy(hasAllRecords)
                    ? (tables(under: sink.id).map(\.id) + catalog.ordered.map(\.id)).first(where: isCut) : nil)
        else { return nil }
        return
            "sink \"\(sink.name)\" cannot take back what it has written, because the first records of \"\(catalog.name(of: table))\" were deleted and it takes its rows from no materialized view; create another sink"
    }

    private func hasAllRecords(of input: SinkInput) -> Bool {
        input.tables?.allSatisfy { $0.deployment.relation.schema.flatMap { topics[$0.topic]?.trimmed } == [:] } == true
    }

    /// Returns why the tables that a change drops must stay, or nil if they may go.
    ///
    /// - Parameter hasDeparted: whether a sink no longer needs its former input.
    package func obstacle(toDroppingTablesFor after: ControlState, hasDeparted: (Relation) -> Bool) -> String? {
        for sink in after.catalog.relations(with: .sink) {
            guard let inputs: [SinkInput] = sink.history?.inputs, !hasDeparted(sink) else { continue }
            // A restart goes back to the input that the newest snapshot has, however many have followed.
            let oldest: Int64 = snapshots.last?.input(of: sink) ?? .min
            for input in inputs where input.sequence >= oldest {
                guard let table: String = missingTable(of: input, in: after) else { continue }
                return
                    "sink \"\(sink.name)\" needs \"\(table)\" to take back the rows of its former input; drop that table once a snapshot has the sink with its new input. \"dataprism snapshot create\" makes one now"
            }
        }
        return nil
    }

    /// The name of a table that a sink's former input reads now, and could no longer read in `after`. An input that
    /// keeps the versions of its tables needs only their topics.
    private func missingTable(of input: SinkInput, in after: ControlState) -> String? {
        let read = Set(input.nodes.flatMap(\.inputs)).subtracting(input.nodes.map(\.id))
        guard let tables: [SinkInput.Table] = input.tables else {
            return nodes.first { read.contains($0.id) && after.catalog[$0.owner] == nil }.map {
                catalog.name(of: $0.owner)
            }
        }
        for topic in tables.compactMap(\.deployment.relation.schema?.topic) {
            guard let present: Topic = topics[topic], after.topics[topic]?.createdVersion != present.createdVersion
            else { continue }
            return present.tables.first.map { catalog.name(of: $0.schema.id) }
        }
        return nil
    }

    /// Returns the relations among `names` that a dataflow can restore from a snapshot.
    package func resumable(_ names: Set<RelationID>) -> Set<RelationID> {
        names.filter { name in
            guard let relation = catalog[name] else { return false }
            if relation.schema != nil { return false }
            return snapshots.contains { $0.input(of: relation) != nil || begins(relation, with: $0) }
        }
    }
}

extension SnapshotManifest {
    /// Returns the sequence number under which this snapshot has a relation, or nil if it lacks the relation. For a
    /// sink, that may be the number of a former input.
    func input(of relation: Relation) -> Int64? { inputThen(of: relation).flatMap { without.contains($0) ? nil : $0 } }

    /// Returns the sequence number that a relation had at this snapshot, even if the snapshot lacks its state.
    package func inputThen(of relation: Relation) -> Int64? {
        ((relation.history?.inputs.map(\.sequence) ?? []) + [relation.sequence]).last { $0 >> 16 <= controlVersion }
    }
}

extension DataflowSetup {
    /// Sets the dataflow up to continue after the snapshot that is its baseline. Returns the files and the state that
    /// its workers must restore.
    ///
    /// - Parameter owners: per vnode, the number of the worker that has it now.
    /// - Throws: `sourceFailed` if the state cannot be put where the main dataflow will look for it.
    package mutating func begin(
        with manifest: SnapshotManifest, _ content: SnapshotContent, in dataflow: DataflowID, owners: [Int32]
    ) throws(CoordinationError) -> SnapshotSource {
        var content: SnapshotContent = content
        for (id, successor) in baseline?.successors ?? [:] { content.add(successor, as: id) }
        let before = Set(content.spread).intersection(nodes.map(\.id))
        let move = content.owners == owners ? StateMove([]) : StateMove(nodes)
        let needed = before.union(move.spread).subtracting(move.bound.isEmpty ? refilledNodes : [])
        // A dataflow that only retracts a sink's former input keeps nothing but the sink's net changes, so its rows may
        // lie on any worker.
        if copies?.departure != nil { spread = needed }
        guard move.bound.isEmpty, needed.isSubset(of: spread ?? []) else {
            throw CoordinationError(
                .sourceFailed, "the state of epoch \(manifest.epoch) needs the nodes and workers that wrote it")
        }
        var reports = SourceReports()
        reports.take([StepReport(worker: 0, sources: content.reports, bytesRead: [:])])
        for index in sources.indices {
            let tables = sources[index].tables
            sources[index].start(behind: reports)
            let read = Set(sources[index].tables.map(\.node))
            sources[index].tables += tables.filter { !read.contains($0.node) }
        }
        var source = SnapshotSource(
            epoch: manifest.epoch, clock: manifest.clock, owners: content.owners, files: manifest.stateFiles,
            cold: manifest.cold,
            cuts: baseline?.cuts ?? [:])
        source.dataflow = dataflow
        source.isSpreadFurther = spread ?? [] != before
        source.successors = baseline?.successors
        return source
    }
}

extension SnapshotContent {
    /// Copies what the snapshot says of a former version to its successor `id`.
    fileprivate mutating func add(_ successor: Inheritance, as id: RelationID) {
        spread += successor.operators.filter { spread.contains(OperatorID($0.value)) }.keys.map { OperatorID($0) }
        // A table that only shared its former version's rows has still read the records itself, and has its own
        // reports.
        guard successor.rows == nil || !reports.contains(where: { $0.table == id }) else { return }
        for var report in reports where report.table == successor.from {
            report.table = id
            if !successor.keepsTimes, successor.keepsTimeRules != true {
                report.highestEventTime = nil
                report.origins = nil
            }
            report.isLoaded = nil
            reports.append(report)
        }
    }
}
