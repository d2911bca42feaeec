internal import Actors
internal import Coordination
internal import Dataflow
internal import Log
internal import SQL
internal import Session

/// The background job that keeps sources in step with the external tables that they read. When someone adds, drops or
/// retypes a column in the upstream database, or in a Kafka schema registry, the source's columns no longer match.
///
/// This job, which runs on one node of the cluster, collects such changes from the connectors and the registries. It
/// applies a harmless change by itself, by starting a release: new versions of the source and its views are built and
/// then switched to. For a harmful change, such as a dropped column, it only stores a blocked release, which `SHOW
/// RELEASES` lists with advice for the user. It discards that entry once the change no longer waits.
struct SchemaWatch: Job {
    private let releaser: Releaser
    /// The last inspection of each source, by topic.
    private var looks: [String: Inspection] = [:]
    /// The schema changes that the registries last reported, by topic, and when the registries are asked again.
    private var registered: [String: [SchemaChange]] = [:]
    private var registriesDue: ContinuousClock.Instant = .now

    private struct Inspection {
        let changes: [SchemaChange]
        let began: ContinuousClock.Instant = .now
        /// The catalog's version when the changes were last judged, and when to judge them again even if the catalog
        /// stays the same, since a sink's target may have changed.
        var verdict: (version: Int64, until: ContinuousClock.Instant)?
    }

    /// How long a change must last before it is followed. A migration's next statement may undo the change.
    private static let timeout: Duration = .milliseconds(500)
    private static let registryInterval: Duration = .seconds(5)
    private static let verdictTime: Duration = .seconds(30)

    init(_ sessions: Sessions) { releaser = Releaser(sessions, for: .node) }

    mutating func step() async throws -> Wake {
        let services: ReleaseServices = releaser.services
        guard await services.followsTables else { return .after(.seconds(1)) }
        let (catalog, version): (Catalog, Int64) = await services.catalog()
        let told: [String: [SchemaChange]] = await services.schemaChanges()
        let asksRegistries: Bool = .now >= registriesDue
        if asksRegistries { registriesDue = .now + Self.registryInterval }
        var before: [String: Inspection] = exchange(&looks, with: [:])
        var known: [String: [SchemaChange]] = exchange(&registered, with: [:])
        var pending: [Release] = catalog.releases.pending
        for table in catalog.entries(with: .connector) {
            guard let schema: TableSchema = table.schema, table.inactive == nil, looks[schema.topic] == nil else {
                continue
            }
            let topic: String = schema.topic
            let isRegistered: Bool =
                schema.connector == "kafka" && catalog.state.connected(schema).options["schema_registry"] != nil
            guard isRegistered || services.connectors.tellsChanges(schema) else { continue }
            let record: Release? = pending.firstIndex { $0.digest == topic }.map { pending.remove(at: $0) }
            if isRegistered, asksRegistries {
                // The error can be ignored here, because the source itself reports that its registry is down.
                do { known[topic] = try await releaser.changes(of: table, told: nil, catalog) } catch {
                    known[topic] = nil
                }
            }
            registered[topic] = known[topic]
            guard let found: [SchemaChange] = told[topic] ?? known[topic] else { continue }
            let changes: [SchemaChange] = try await releaser.changes(of: table, told: found, catalog)
            var look: Inspection =
                before.removeValue(forKey: topic).flatMap { $0.changes == changes ? $0 : nil }
                ?? Inspection(changes: changes)
            defer { if !changes.isEmpty { looks[topic] = look } }
            guard !changes.isEmpty else {
                if let record { return try await end(record, after: version) }
                continue
            }
            guard .now >= look.began + Self.timeout,
                look.verdict.map({ $0.version != version || .now >= $0.until }) != false,
                !catalog.releases.open.contains(where: { $0.isAutomatic && $0.ids.contains(table.id) })
            else { continue }
            look.verdict = (version, .now + Self.verdictTime)
            if try await follow(changes, of: table, record, catalog, version) {
                looks.merge(before) { own, _ in own }
                registered.merge(known) { own, _ in own }
                return .now
            }
        }
        if let orphan: Release = pending.first { return try await end(orphan, after: version) }
        let isBusy: Bool = looks.values.contains { $0.verdict == nil }
        // A source reports a schema change by storing it in the log, beside its read positions. So an append to the log
        // wakes this job.
        return isBusy
            ? .after(Self.timeout)
            : .on(.log, after: .seconds(1), within: registered.isEmpty ? Wake.silenceMax : Self.registryInterval)
    }

    /// Starts a release for the changes that are harmless. If there are none, stores or updates the blocked release
    /// that says why the changes wait. Returns whether the catalog has changed.
    private func follow(
        _ changes: [SchemaChange], of table: Relation, _ old: Release?, _ catalog: Catalog, _ version: Int64
    )
        async throws(SessionError) -> Bool
    {
        var following: Following = try await releaser.following(changes, of: table, catalog, accepted: nil)
        // A release that has already failed is not tried again: it would fail again, after building all views.
        if let draft: ReleaseDraft = following.draft {
            let last: Release? = catalog.releases.all.last {
                $0.source == draft.source && !$0.isPending && $0.number != old?.number
            }
            guard let last, last.failure != nil, last.members.contains(where: { $0.old?.id == table.id }) else {
                guard await releaser.services.catalog().version == version else { return true }
                _ = try await releaser.begin(draft, isAutomatic: true)
                return true
            }
            following.waiting = changes
            following.obstacles.append("Release \(last.number) has failed: \(last.note ?? "")")
        }
        let act: Release.Act = try await releaser.backend.caller.act()
        var record: Release =
            old ?? Release(number: catalog.releases.nextNumber, source: "schema change of \(table.name)", staged: act)
        record.state = .blocked
        record.isKept = false
        record.digest = table.schema?.topic ?? ""
        record.members = [Release.Member(.changed, old: Release.Version(table, kind: "TABLE", statement: ""), new: nil)]
        record.note = following.note(for: table)
        record.failure = changes.contains(where: \.stopsTable) ? SessionError.refusal("").failure : nil
        if Self.withRoughCounts(record.note) == Self.withRoughCounts(old?.note) { record.note = old?.note }
        guard record != old else { return false }
        try await releaser.change([.release(record)], after: version)
        return true
    }

    /// Returns the words of a note, with each count replaced by its number of digits. Rows keep coming, and not every
    /// new count is worth a change of the catalog.
    private static func withRoughCounts(_ note: String?) -> [String] {
        let words: [Substring] = note?.split(separator: " ") ?? []
        return zip([""] + words, words).map { before, word in
            word.allSatisfy(\.isNumber) && before.lowercased() != "release" ? "\(word.count) digits" : String(word)
        }
    }

    private func end(_ pending: Release, after version: Int64) async throws(SessionError) -> Wake {
        var record: Release = pending
        record.state = .discarded
        record.failure = nil
        record.note = "this change no longer waits: " + (pending.note?.split(separator: ". ").first ?? "")
        try await releaser.change([.release(record)], after: version)
        return .now
    }
}
