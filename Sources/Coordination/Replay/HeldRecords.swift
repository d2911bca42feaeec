internal import Actors
internal import Dataflow
internal import Log

/// The records of a table, which nobody deletes until they are released. A scan reads them without workers.
struct HeldRecords: Sendable {
    let topic: ControlState.Topic
    let table: ControlState.Topic.Table
    fileprivate let dataflow: DataflowID
    fileprivate let replays: Replays

    /// Reads them as that table would.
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
                // Some were given up just now. The scan begins behind them.
                continue
            }
        }
        throw CoordinationError(.timeout, "nobody waits for the rows any more")
    }
}
