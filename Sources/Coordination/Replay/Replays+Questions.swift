internal import Actors
package import Dataflow
internal import Log

// A view can use a recorded function, which calls a model or a service and keeps the answers in the log. This file
// finds out which calls some planned views would still have to make, without making them.
//
// It computes the views' operators over the existing records on temporary workers (a replay). A row whose answer is not
// in the log waits, so the rows that are left waiting show which answers are missing.

extension NodeRuntime {
    /// Replays a graph up to the epoch that queries see. Returns the messages of its rows that wait for an answer.
    ///
    /// - Parameter catalog: a catalog with the graph's tables, which may be those of a release that is only planned.
    package func questions(of graph: [GraphNode], in catalog: CatalogState) async throws(CoordinationError) -> [String]
    {
        guard !graph.isEmpty else { return [] }
        try served.check()
        guard let logPosition: LogPosition = served.serving?.logPosition else { throw served.catchingUp }
        let use = Replays.Use(reader: "a search for calls", subject: "the arguments of recorded functions")
        var tables: [OperatorID: (schema: TableSchema, like: RelationID)] = [:]
        for node in graph {
            guard case .source(let id) = node.kind, let schema: TableSchema = catalog[id]?.schema,
                let like: Relation = control.state.catalog[id]
                    ?? control.state.catalog.relations(with: .topic(schema.topic)).last
            else { continue }
            tables[node.id] = (schema, like.id)
        }
        let result: ReplayWorkers
        if tables.values.allSatisfy({ $0.schema.id == $0.like }) {
            result = try await replays.run(graph, from: .log, until: logPosition, for: use)
        } else {
            result = try await replays.run(Replay(setup(of: graph, tables), in: replays.newDataflow()), for: use) {
                workers async throws(CoordinationError) in
                try await workers.run(until: logPosition.frontier, clock: logPosition.clock)
            }
        }
        return await result.waitingMessages()
    }
}

extension ReplayWorkers {
    fileprivate func waitingMessages() async -> [String] {
        var weights: [[UInt8]: Int64] = [:]
        for id in Set(shards.flatMap(\.errors.keys)) {
            for errors in await rows(.errors, of: id).map({ $0.rowErrors(waiting: true) }) {
                for row in 0..<errors.count {
                    weights[errors.columns[1].withRaw(row) { Array($0) }, default: 0] += errors.weight(at: row)
                }
            }
        }
        return weights.filter { $0.value > 0 }.map { String(decoding: $0.key, as: UTF8.self) }
    }
}
