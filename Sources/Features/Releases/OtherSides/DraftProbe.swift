internal import Actors
internal import Coordination
internal import Dataflow
internal import SQL
internal import Session

/// Checks a deployment against the outside systems before it is applied. A release (a deployed change of the pipeline's
/// SQL) may compile and still fail later, because a source's upstream table has other columns, or a sink's target does
/// not fit. Given the release's parsed statements (its "draft"), this type asks those systems and returns the
/// differences and obstacles.
///
/// It uses the connections as they would be after the release, and acts with the rights of the release's client. A
/// system that does not answer is reported once, and not asked again.
struct DraftProbe {
    let rights: Rights?
    /// The reasons why some relations were not compared.
    private(set) var notes: [String] = []
    /// The same reasons for connections that the draft changes. These are findings instead of notes.
    private(set) var findings: [Release.Finding] = []
    /// The draft's changed connections that its client may try.
    private(set) var changed: [Connection] = []
    private let releaser: Releaser
    private let catalog: Catalog
    /// The options of the draft's new and changed connections.
    private var connections: [String: [String: String]] = [:]
    /// The connections that have not answered, or that the client may not try.
    private var silent: Set<String> = []
    /// The sinks that will exist after the release. They are computed when first needed.
    private var sinks: [(name: String?, sink: SinkDefinition)]?
    private var positions: [String?: [String: [UInt8]]] = [:]

    private var connectors: ConnectorRegistry { releaser.services.connectors }

    init(_ releaser: Releaser, _ draft: ReleaseDraft, _ catalog: Catalog) async throws(SessionError) {
        self.releaser = releaser
        self.catalog = catalog
        rights = try await releaser.backend.caller.rights()
        var head = ReleaseDraft(source: draft.source, tag: draft.tag)
        head.schemas = draft.schemas
        head.terms = Release.Terms()
        let plan: ReleasePlan = try await releaser.permitted(head, catalog).plan
        for connection in plan.release.terms?.connections ?? [] {
            connections[connection.name] = connection.options
            let needs: [Demand] =
                [.ownConnection(connection.name)]
                + releaser.backend.caller.reach(connection.connector, connection.options)
            if allows(needs) { changed.append(connection) } else { silent.insert(connection.name) }
        }
    }

    private func allows(_ demands: [Demand]) -> Bool { demands.allSatisfy { rights?.allows($0, in: catalog) != false } }

    /// Asks an external system with `look`. Returns nil if the system cannot be asked.
    private mutating func ask<Answer>(
        _ name: String, _ given: [String: String], _ look: ([String: String]) async throws(ConnectorError) -> Answer?
    ) async throws(SessionError) -> Answer? {
        let place: String = given[Connection.option] ?? given["host"] ?? name
        guard !silent.contains(place) else { return nil }
        var options: [String: String] = given
        if let new: [String: String] = connections[place] {
            options = given.filter { catalog.connections[place]?.options[$0.key] == nil }.merging(new) { $1 }
        }
        do { return try await look(options) } catch {
            guard !Task.isCancelled else { throw .cancelled }
            silent.insert(place)
            let text: String =
                "\"\(name)\" and the others of its connection were not compared with their tables: \(error.message)"
            if connections[place] == nil {
                notes.append(text)
            } else {
                findings.append(Release.Finding("unchecked:\(place)", text))
            }
            return nil
        }
    }

    /// Compares a source with the schema in its external system. Returns nil unless the client owns the source and that
    /// system has a schema.
    mutating func compare(_ relation: Relation) async throws(SessionError) -> Findings? {
        guard var table: TableSchema = relation.schema.map(catalog.state.connected), allows([.own(relation.id)]),
            connectors.tellsChanges(table) || table.options["schema_registry"] != nil
        else { return nil }
        table.use = catalog.state.use(ofSource: relation, copiesTables: connectors.copiesTables(table))
        // The tables of one connection share their positions, unless they are polled.
        let group: String? =
            connectors.copiesTables(table) && table.options["cursor"] == nil ? table.options[Connection.option] : nil
        if group == nil || positions[group] == nil {
            positions[group] = await releaser.services.positions(of: relation.id)
        }
        let known: [String: [UInt8]] = positions[group] ?? [:]
        let connectors: ConnectorRegistry = connectors
        var found: Findings? = try await ask(relation.name, table.options) { options async throws(ConnectorError) in
            table.options = options
            return try await connectors.compare(table, positions: known)
        }
        let stopping: [SchemaChange]
        do { stopping = try [SchemaChange](of: table.topic, in: known).filter(\.stopsTable) } catch { stopping = [] }
        for (place, change) in (found?.changes ?? []).enumerated()
        where stopping.contains(where: { $0.token == change.token && $0.column == change.column }) {
            found?.changes[place].stopsTable = true
        }
        return found
    }

    /// Why a source or a sink that the draft adds could not run: it names a forbidden file, or its target has other
    /// people's rows. nil if nothing of that kind shows at once.
    mutating func obstacle(toNew relation: Relation, in after: Catalog) async throws(SessionError) -> String? {
        guard catalog[named: relation.name] == nil, relation.inheritance == nil, relation.history == nil else {
            return nil
        }
        let connectors: ConnectorRegistry = connectors
        if let table: TableSchema = relation.schema {
            guard allows(releaser.backend.caller.reach(table.connector, table.options)) else { return nil }
            return connectors.refusedFile(of: table.connector, table.options)
        }
        guard var sink = SinkDefinition(relation, after.state),
            case .sink(let own)? = after.state.node(relation.node)?.kind,
            allows(releaser.backend.caller.reach(own.connector, own.options))
        else { return nil }
        if let reason: String = connectors.refusedFile(of: own.connector, own.options) { return reason }
        if sinks == nil { sinks = after.sinks(seenWith: rights) }
        if let reason: String = await connectors.refusedSharing(by: sink, among: sinks ?? []) { return reason }
        return try await ask(relation.name, sink.options) { options async throws(ConnectorError) in
            sink.options = options
            // A target that does not answer holds no release up. The sink looks there itself before it writes.
            do throws(ConnectorError) { return try await connectors.refusedTarget(of: sink) } catch { return nil }
        }
    }

    mutating func schemaMismatches(of sink: Relation, in after: Catalog) async throws(SessionError) -> [String] {
        guard var definition = SinkDefinition(sink, after.state),
            case .sink(let own)? = after.state.node(sink.node)?.kind,
            allows(releaser.backend.caller.reach(own.connector, own.options))
        else { return [] }
        let connectors: ConnectorRegistry = connectors
        return try await ask(sink.name, definition.options) { options async throws(ConnectorError) in
            definition.options = options
            return try await connectors.schemaMismatches(of: definition)
        } ?? []
    }
}
