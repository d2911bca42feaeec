internal import Actors
internal import Dataflow
internal import Log

/// Lets a query scan a table's records straight from the log, without the risk that the table's retention deletes them
/// in the middle of the scan. Get a value from ``Replays/records(of:)``, read through ``log(as:)``, and always call
/// ``release()``, which allows the deletion again.
struct HeldRecords: Sendable {
    let topic: ControlState.Topic
    let table: ControlState.Topic.Table
    fileprivate let dataflow: DataflowID
    fileprivate let replays: Replays

    /// Returns a reader that decodes the records with this schema.
    func log(as schema: TableSchema) -> TableLog {
        TableLog(
            schema, node: table.node, topic: topic.frontierName, topic.plan.origin, log: replays.context.log,
            dataflow: dataflow
        )
    }

    func release() async {
        await replays.release(dataflow)
        await replays.context.connectors.close(dataflow: dataflow)
    }
}

extension Replays {
    func records(of id: RelationID) async throws(CoordinationError) -> HeldRecords {
        while !Task.isCancelled {
            guard let topic: ControlState.Topic = state.topics(of: [id]).first,
                let table: ControlState.Topic.Table = topic.tables.first(where: { $0.schema.id == id })
            else { throw CoordinationError(.relationUnknown, "table \"\(id.label)\" no longer exists") }
            let records = HeldRecords(topic: topic, table: table, dataflow: newDataflow(), replays: self)
            let setup = DataflowSetup(nodes: [], sources: [DataflowSetup.Source(topic, tables: [table])])
            do throws(CoordinationError) {
                try await hold(setup, nil, in: records.dataflow, for: "a query", where: \.losesRecords)
                return records
            } catch {
                // Some records have just been deleted. The next attempt begins after them.
                continue
            }
        }
        throw CoordinationError(.timeout, "nobody waits for the rows any more")
    }
}
