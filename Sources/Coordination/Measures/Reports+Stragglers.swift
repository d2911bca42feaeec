internal import Actors
internal import Dataflow
internal import Log
internal import Logging
internal import Reading

// Finds the input that holds a table's watermark back. Windows close only when all inputs have passed their end, so a
// user who waits for results needs the name of the slowest input.

extension Measures {
    /// The file, the Kafka partition or the sender that holds a table's watermark back.
    package struct Straggler: Sendable, Hashable, Codable {
        /// A description such as `the file "a.log"`.
        package var name: String
        /// The input's highest event time, or nil if it has had no record.
        package var time: Int64?
        /// The highest event time of the whole table.
        package var newest: Int64
    }
}

extension Reports {
    /// For each table whose watermark a view waits for, the input that is furthest behind the table's other inputs.
    func laggards() async -> [RelationID: Measures.Straggler] {
        var found: [RelationID: Measures.Straggler] = [:]
        for id in state.nodes.watchedTables {
            guard let table = state.catalog[id]?.schema, let topic = state.topics[table.topic] else { continue }
            let partitions: [Origins] = topic.partitions.map { epochs.reports[id, $0]?.times ?? Origins() }
            let inputs = partitions.enumerated().flatMap { partition, origins in
                origins.awaitedOrigins.map { (partition: partition, origin: $0.origin, time: $0.highest) }
            }
            let newest: Int64 = (inputs.map(\.time) + partitions.compactMap(\.watermark)).max() ?? .min
            // A partition to which no sender has written is not to blame while a named sender is behind.
            let hasSlowSender: Bool = inputs.contains { $0.origin != .unnamed && $0.time < newest }
            let suspects = inputs.filter { !hasSlowSender || $0.origin != .unnamed || $0.time > Int64.min }
            guard let last = suspects.min(by: { $0.time < $1.time }), last.time < newest else { continue }
            let name =
                await inputName(of: last.origin, partition: last.partition, table, topic)
                ?? "\(last.origin == .unnamed ? "" : "a sender of ")partition \(last.partition) of the table"
            found[id] = Measures.Straggler(name: name, time: last.time == .min ? nil : last.time, newest: newest)
        }
        return found
    }

    private func inputName(of origin: Origin, partition: Int, _ table: TableSchema, _ topic: ControlState.Topic) async
        -> String?
    {
        guard let connector = context.connectors.kind(named: table.connector) as? any OriginNamingConnector else {
            return nil
        }
        guard topic.plan.origin.isStored else {
            return connector.name(ofExternalPartition: partition, in: table, found: topic.plan.origin.found)
        }
        guard let group = state.sourceGroups.first(where: { $0.id == table.topic }) else { return nil }
        do {
            let copies = try await connectors.positions(of: group)
            return try await context.connectors.name(of: origin, in: group, copies: copies, log: context.log)
        } catch {
            context.logger.debug("a source's positions were not read", metadata: ["error": "\(error)"])
            return nil
        }
    }
}
