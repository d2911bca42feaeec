internal import Actors
internal import Coordination
internal import Dataflow
internal import SQL
internal import Session

/// The background job that keeps a mirrored database complete. `CREATE SOURCES` creates a source for each table of an
/// external database that matches some patterns, and `CREATE SINKS` creates sinks for those sources. When someone later
/// adds a matching table to that database, this job creates its source and sinks too. The existing sources and sinks
/// store the patterns and options, as a ``Family``. The job runs on one node of the cluster.
struct NewTables: Job {
    private let sessions: Sessions
    /// The last inspection of each family, by the id of the family's oldest source.
    private var looks: [RelationID: Inspection] = [:]

    private struct Inspection {
        /// The value of ``TableFamily/listPosition`` that the inspection was based on.
        let list: [UInt8]
        let options: [String: String]
        let problems: [String]
        let time: ContinuousClock.Instant = .now
    }

    private static let retryInterval: Duration = .seconds(10)

    init(_ sessions: Sessions) { self.sessions = sessions }

    mutating func step() async -> Wake {
        let services: ReleaseServices = sessions.services
        var before: [RelationID: Inspection] = exchange(&looks, with: [:])
        var seen: Set<String> = []
        let catalog: Catalog = await services.catalog().0
        let isDue: Bool = await services.followsTables
        for source in (isDue ? catalog.relations(with: .connector) : []).sorted(by: { $0.sequence < $1.sequence })
        where source.inactive == nil {
            guard let text: String = source.schema?.options[TableFamily.option.name],
                seen.insert("\(source.owner ?? "") \(text)").inserted,
                let table: TableSchema = source.schema.map(catalog.state.connected),
                let family: Family = Family(of: table.options),
                let positions: [String: [UInt8]] = await services.positions(of: source.id),
                let list: [UInt8] = positions[TableFamily.listPosition]
            else { continue }
            if let last: Inspection = before.removeValue(forKey: source.id), last.list == list,
                last.options == table.options,
                last.problems.isEmpty || .now < last.time + Self.retryInterval
            {
                looks[source.id] = last
            } else {
                looks[source.id] = Inspection(
                    list: list, options: table.options, problems: await add(to: family, of: source, table, positions))
            }
        }
        await services.show(newTables: looks.values.flatMap(\.problems))
        return .on(.log, after: .seconds(1))
    }

    /// Adds the new tables to a family. It acts as the owner of the family's oldest source, and in that source's
    /// schema. Returns the failures.
    private func add(to family: Family, of source: Relation, _ own: TableSchema, _ positions: [String: [UInt8]]) async
        -> [String]
    {
        let services: ReleaseServices = sessions.services
        let schema: String = source.schemaName
        let listed: [ListedTable]
        do {
            listed = try await services.connectors.tables(like: family.patterns, except: family.except, for: own)
        } catch {
            return [
                "the new tables of connection \"\(own.options[Connection.option] ?? "")\" cannot be listed: \(error)"
            ]
        }
        let catalog: Catalog = await services.catalog().0
        let sinks: [(relation: Relation, connector: String, options: [String: String])] = catalog.ordered.compactMap {
            relation in
            SinkDefinition(relation, catalog.state).map { (relation, $0.connector, $0.options) }
        }
        let families: [Family] = sinks.filter { $0.relation.schemaName == schema && $0.relation.owner == source.owner }
            .compactMap { Family(of: $0.options) }
        // If a deployed SQL file manages the source, that file's next release asks the user before a sink writes the
        // new table. Without a file, the user's CREATE SINKS has already asked for such sinks.
        let needsConsent: Bool = catalog.releases.files.contains { file in
            catalog.relations(of: file.relations).contains { $0.id == source.id }
        }
        var problems: [String] = []
        for table in family.unread(listed, in: schema, catalog)
        where positions[TableFamily.takenPrefix + table.spellings[0]] == nil
            && !catalog.writes(table, like: own)
        {
            var names: Set<String> = []
            let takers: [Family] = families.filter {
                $0.takes(table.name) && names.insert($0.sinkName(for: table.name)).inserted
            }
            do {
                try await sessions.run(
                    [family.source(for: table, in: schema)]
                        + (needsConsent ? [] : takers).map { try $0.sink(for: table.name, in: schema) },
                    as: source.owner.map { Client(.owner($0), address: "") } ?? .node)
            } catch {
                problems.append(
                    "the new table \(table.spellings[0]) has no source: \((error as? SessionError)?.message ?? "\(error)"). To leave it out, name it in the connection's option skip_tables"
                )
            }
        }
        return problems
    }
}
