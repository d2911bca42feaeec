internal import Actors
internal import Dataflow
internal import Log

// Computes all rows of tables by replaying their records, within a memory limit. This is the fallback for a query that
// can neither read a table from the workers nor scan its log page by page.

extension Replays {
    /// Returns all rows of these tables at a log position.
    func rows(of tables: [RelationID], at logPosition: LogPosition) async throws(CoordinationError) -> [RelationID:
        [Delta]]
    {
        var nodes: [GraphNode] = []
        for (place, table) in tables.enumerated() {
            let own: [GraphNode] = state.nodes(of: table)
            guard let last: GraphNode = own.first(where: { $0.id == state.catalog[table]?.node }) else {
                throw CoordinationError(.relationUnknown, "table \"\(table.label)\" no longer exists")
            }
            nodes += own + [last.collector(id: state.catalog.nextOperator + place)]
        }
        let use = Use(
            reader: "a query", subject: "the rows of \(state.catalog.names(of: tables).joined(separator: ", "))",
            bytesMax: context.configuration.tableReadBytesMax)
        let result: ReplayWorkers
        do throws(CoordinationError) {
            result = try await run(nodes, from: .log, until: logPosition, for: use)
        } catch {
            guard error.code == .tooLarge else { throw error }
            throw CoordinationError(.tooLarge, "\(error.message); create a view of the rows you need, and query that")
        }
        var rows: [RelationID: [Delta]] = [:]
        for table in tables { rows[table] = await result.rows(of: table.collected) }
        return rows
    }
}
