internal import Actors
internal import Dataflow
internal import Log

extension Reads {
    /// See ``SourceTask/keys(of:)``.
    func keys(of name: String) async throws(ConnectorError) -> [Delta] {
        guard let topic: ControlState.Topic = control.state.topics[name],
            let table: TableSchema = topic.tables.last(where: { served.serving?.isActive($0.schema.id) == true })?
                .schema
        else { throw ConnectorError("the table of topic \"\(name)\" has no rows yet") }
        do throws(CoordinationError) {
            let ends: [TopicPartition: Int64] = try await context.bounds(topic.partitions).mapValues(\.end)
            let found: ViewRead = try await read(
                [table.id], for: nil, after: Frontier(ends), needsClock: false, timeout: .seconds(300))
            return (found.rows[table.id] ?? []).map { rows in
                Delta(columns: table.primaryKey.map { rows.columns[$0] }, count: rows.count)
            }
        } catch {
            throw ConnectorError("the keys of \"\(table.name)\" cannot be read: \(error.message)")
        }
    }
}
