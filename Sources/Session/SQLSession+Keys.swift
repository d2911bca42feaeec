internal import Coordination
internal import Dataflow
internal import Log

// Looks up a table's committed rows by their primary keys, without compiling a query. Writes use this to find the rows
// that they replace or conflict with.

extension SQLSession {
    /// Returns the committed rows of a table that have these keys, with the table's ``TableSchema/sourceColumns``.
    /// `keys` has one column for each column of the primary key.
    func committedRows(of table: TableSchema, keys: [Column]) async throws(SessionError) -> [Delta] {
        guard keys[0].count > 0 else { return [] }
        let columns: [ColumnSchema] = table.sourceColumns
        let scan: GraphNode = GraphNode(
            id: OperatorID(1), kind: .scan(relation: table.id), inputs: [], types: columns.map(\.type), owner: "")
        let wanted: HiddenKeys = HiddenKeys(keys, of: table.primaryKey)
        var plan: QueryPlan = QueryPlan(graph: Graph(nodes: [scan]), output: scan.id, columns: columns)
        plan.wanted = wanted
        let read: ViewRead
        do throws(SessionError) {
            read = try await backend.read(
                [table.id], for: plan, after: settings.after.merging(seen), needsClock: false,
                timeout: min(settings.waitLimit, deadline - .now), watched: nil)
        } catch { throw await explained(error, reading: [table.id]) }
        if let failure: QueryError = read.failure { throw SessionError(failure) }
        note(read, isNewest: true)
        do throws(QueryError) {
            return (read.rows[table.id] ?? []).map(try wanted.filter(keeps: true)).filter { $0.count > 0 }
        } catch { throw SessionError(error) }
    }
}
