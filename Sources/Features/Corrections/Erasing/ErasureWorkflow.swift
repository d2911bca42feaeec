internal import Actors
internal import Coordination
package import Dataflow
internal import Log
package import SQL
internal import Session

/// The second half of `ERASE FROM` (``Erase``), which removes records, such as a person's data, for good. Once
/// ``Erasure`` has found the records, this background job removes their rows from the table and its views, replaces the
/// snapshots, and overwrites the records in the log. It decides which step is due, and ``Eraser`` performs the step.
///
/// An *amendment* is a correction that makes records no longer count for their table. A *tombstone* is a record that
/// deletes the row of a key. A *release* is a deployed change of the pipeline's SQL, which may keep other versions of
/// the table and its views.
///
/// The workflow knows only the records' offsets, and each step can be repeated. So after a crash it begins again, and
/// skips the steps that the catalog shows as done. docs/decisions/0040-erasing.md has the reasons for the order of the
/// steps.
struct ErasureWorkflow: Workflow {
    enum Step: Equatable, Sendable {
        /// Deletes the rows of a table with a key, and sorts the records into rows and tombstones.
        case deleteRows
        /// Builds the table and its readers again, without these records.
        case rebuild(OffsetSet)
        /// Drops other versions of the table and its views that have the rows. Their releases build them again
        /// afterwards.
        case makeWay([CatalogOperation])
        /// Adds an amendment that changes no row.
        case amend(Amendment.Kind, OffsetSet)
        case replaceSnapshots
        /// Overwrites the records in the log, and ends the erasure.
        case overwrite
    }

    /// What one attempt has done and found.
    struct Attempt: Sendable {
        /// The erasure's records, by kind. They include the tombstones that the erasure has written.
        var found: (all: OffsetSet, rows: OffsetSet, tombstones: OffsetSet)?
        var hasReplacedSnapshots: Bool = false
        /// The texts that occur in the erased rows.
        var texts: Set<String> = []
        /// The reasons why the attempt must be repeated.
        var reasons: [String] = []
    }

    /// Returns the step that is due, or nil while an amendment or another change of the table is under way.
    static func step(of record: ErasureRecord, in catalog: Catalog, _ attempt: Attempt) -> Step? {
        guard let topic: String = record.work?.topic else { return nil }
        let over: [Release] = catalog.releases(over: topic)
        guard !over.contains(where: \.isRunning), !catalog.hasReplay(over: topic) else { return nil }
        guard let (all, rows, tombstones) = attempt.found else { return .deleteRows }
        let table: Relation? = catalog.servingTable(of: topic)
        let counted: OffsetSet = table?.schema.map { rows.subtracting($0.erased) } ?? OffsetSet()
        if let table, !counted.isEmpty, catalog.rebuildsToErase(table) { return .rebuild(counted) }
        let left: OffsetSet = table?.schema.map { all.subtracting($0.erased) } ?? all
        // Another version of the table may have taken records that this one has refused.
        let others: [Release] = over.filter { other in
            other.onlyRebuilds
                || !left.isEmpty
                    && other.ids.contains { catalog.standsBy($0) && catalog[$0]?.schema?.topic == topic }
        }
        let way: [CatalogOperation] = catalog.giving(
            wayTo: "release \(record.head.number) (\(record.head.source))", others.filter(\.isKept), keeps: table != nil
        )
        guard way.isEmpty else { return .makeWay(way) }
        // Tombstones must count until the snapshots are replaced.
        let counting: OffsetSet = table?.schema.map { all.subtracting(tombstones).subtracting($0.void) } ?? OffsetSet()
        guard counting.isEmpty else { return .amend(.dismiss, counting) }
        guard attempt.hasReplacedSnapshots else { return .replaceSnapshots }
        return table == nil || left.isEmpty ? .overwrite : .amend(.erase, left)
    }

    static var record: (JobRecord) -> ErasureRecord? { \.erasure }
    let sessions: Sessions
    let number: Int
    var attempt = Attempt()
    /// The pause between attempts may grow long, because each attempt makes snapshots.
    var pauseMax: Duration { .seconds(600) }

    /// For this many microseconds, the client is not told what holds the erasure up, because readers of snapshots
    /// usually finish soon.
    private static let timeout: Int64 = 14_000_000

    mutating func advance(_ record: ErasureRecord, _ catalog: Catalog, _ version: Int64) async throws(SessionError)
        -> Wake
    {
        guard let work: ErasureRecord.Work = record.work,
            let step: Step = Self.step(of: record, in: catalog, attempt)
        else { return .on(.catalog) }
        var next: ErasureRecord = record
        do {
            let eraser = Eraser(record.head, work, catalog, version, sessions)
            try await eraser.take(step, &attempt)
            guard step == .overwrite else { return .now }
            next.head.note = attempt.reasons.isEmpty ? nil : attempt.reasons.joined(separator: "; ")
        } catch {
            let failure: SessionError = SessionError(any: error)
            if failure.origin == .node(.conflict) || Task.isCancelled { return .on(.catalog, within: .seconds(1)) }
            next.head.note = failure.message
        }
        attempt = Attempt()
        if next.head.note == nil {
            next.work = nil
            next.head.finish(at: WallClock.microseconds)
        } else if WallClock.microseconds - record.head.begun.time < Self.timeout {
            return .after(.seconds(1))
        }
        // If this fails, the erasure runs again.
        do { if next != record { try await sessions.services.store { [next] _ in .erasure(next) } } } catch {
            throw SessionError(any: error)
        }
        if let note: String = next.head.note { throw SessionError.refusal(note) }
        return .on(.catalog)
    }
}

extension Catalog {
    /// Returns the tables of a topic, and all relations that depend on these tables.
    private func readers(of topic: String) -> [Relation] {
        let tables: [Relation] = relations(with: .topic(topic))
        return relations(among: Set((tables + tables.flatMap { dependents(of: $0.id) }).map(\.id)))
    }

    /// Returns the releases that are not over, and that have a version of a table of the topic or of one of its
    /// readers.
    package func releases(over topic: String) -> [Release] {
        let ids: Set<RelationID> = Set(readers(of: topic).map(\.id))
        return releases.all.filter { ($0.isKept || $0.isRunning) && !ids.isDisjoint(with: $0.ids) }
    }

    fileprivate func hasReplay(over topic: String) -> Bool {
        !Set(releases.replays.flatMap(\.ids)).isDisjoint(with: readers(of: topic).map(\.id))
    }

    func sinks(over topic: String) -> [SinkDefinition] { readers(of: topic).compactMap { SinkDefinition($0, state) } }

    func alerts(over topic: String) -> [Relation] {
        let names: Set<String> = Set(readers(of: topic).flatMap { [$0.id.label, $0.firstName, $0.name] })
        return relations(with: .alert).filter { alert in
            alert.inactive == nil
                && alert.alert?.inputs.values.contains {
                    names.contains($0.ownerOfDeadLetters.map { RelationID($0).label } ?? $0.label)
                } == true
        }
    }

    /// Whether an erasure must build the table again. Tombstones do not suffice for rows without a key, nor for views
    /// that read the former versions of a key's row.
    func rebuildsToErase(_ table: Relation) -> Bool {
        table.key.isEmpty || nodes.contains { $0.kind == .records(table: table.id) }
    }
}
