internal import Actors
internal import Cluster
internal import Dataflow
internal import Lake
internal import Log

// Validates the archive options of the tables that a change of the catalog creates or alters. The archive keeps a
// table's old records as Parquet files, and a wrong option could delete these records for good.

extension [CatalogOperation] {
    /// Refuses options of the archive that cannot work, or that would delete its records by accident.
    @NodeActor func checkArchives(in state: ControlState, _ context: NodeContext) async throws(CoordinationError) {
        var tables: [TableSchema] = deployments.compactMap(\.relation.schema)
        for case .setOptions(let id, let options, _) in self {
            guard var table: TableSchema = state.catalog[id]?.schema else { continue }
            table.options = options
            tables.append(table)
        }
        // A rollback brings back the options of the old version.
        for case .setInactive(let id, nil) in self {
            if let table: TableSchema = state.catalog[id]?.schema, !table.isArchived { tables.append(table) }
        }
        for table in tables {
            func refusal(_ reason: String) -> CoordinationError {
                CoordinationError(.refused, "table \"\(table.name)\" \(reason)")
            }
            guard table.isArchived else {
                if let name: String = table.options.keys.filter({ $0.hasPrefix("archive_") }).min() {
                    throw refusal("has the option \"\(name)\", which needs archive = true")
                }
                guard table.retention != nil else { continue }
                let former: TableSchema? = state.archivingTable(of: table.topic)?.schema
                var wasArchived: Bool = former?.isArchived ?? false
                // The archive's files remain when their table is dropped or is no longer archived, so the index is
                // asked too.
                if !wasArchived, former?.retention == nil, let index: ArchiveIndex = context.archived?.index {
                    wasArchived = try await context.once { () async throws(LogError) in
                        try await index.read()[table.topic] != nil
                    }
                }
                guard wasArchived else { continue }
                throw refusal(
                    "would lose all archived records that are older than its retention; say archive = true, or remove the option \"retention\", too"
                )
            }
            guard table.options["storage"] != "virtual" else {
                throw refusal("has no records in the log to archive; add storage = 'stored'")
            }
            guard context.configuration.archive != nil else {
                throw refusal("needs an archive: start the nodes with --archive")
            }
            if let whole: Int64 = table.retention, whole < table.logRetention ?? 0 {
                throw refusal("has an archive_retention that is shorter than its retention; make it longer")
            }
            do { _ = try ParquetLibrary() } catch { throw refusal("cannot be archived. \(error)") }
        }
    }
}
