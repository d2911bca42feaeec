internal import Actors
internal import Cluster
internal import Dataflow
internal import Log
internal import Logging

/// The connectors of tables that this node runs.
@NodeActor final class SourceTasks {
    let context: NodeContext
    private let control: ControlLog
    private let seat: NodeSeat
    private let generation: CurrentGeneration
    private let served: Served
    /// By the table that each feeds.
    private(set) var running: [RelationID: Connector] = [:]
    /// Why a connector of this node cannot start, by table.
    private(set) var failures: [RelationID: String] = [:]
    /// Tables whose connectors on this node have nothing more to read, with the reason.
    private(set) var idle: [RelationID: String] = [:]
    var holds: Holds
    /// Rings when other connectors must run.
    private nonisolated let bell = Doorbell()

    nonisolated init(
        _ context: NodeContext, control: ControlLog, seat: NodeSeat, generation: CurrentGeneration, served: Served
    ) {
        self.context = context
        holds = context.configuration.holds
        self.control = control
        self.seat = seat
        self.generation = generation
        self.served = served
        served.relationsChanged.listen(self) { connectors, _ in connectors.update() }
        seat.events.listen(self) { connectors, event in
            if event == .adopted || event == .read { connectors.update() }
        }
    }

    var state: ControlState { control.state }

    /// Starts the connectors of active tables, and stops those of dropped tables.
    func update() {
        var wanted: [RelationID: (table: ControlState.Topic.Table, topic: ControlState.Topic)] = [:]
        for topic in state.orderedTopics {
            for table in topic.tables
            where context.connectors.hasTask(table.schema) && served.serving?.activeSince[table.schema.id] != nil
                && seat.runsTask(of: table.schema.id)
            {
                wanted[table.schema.id] = (table, topic)
            }
        }
        failures = failures.filter { wanted[$0.key] != nil }
        for name in running.keys.sorted() where wanted[name] == nil {
            running.removeValue(forKey: name)?.stop()
            idle[name] = nil
        }
        for name in wanted.keys.sorted() where running[name] == nil {
            guard let (table, topic) = wanted[name] else { continue }
            if let reason = state.catalog[name].flatMap({ holds.reasons[$0.sequence] }) {
                failures[name] = reason
                continue
            }
            do throws(OptionError) {
                running[name] = Connector(
                    name: table.schema.connector, log: context.log, topic: topic.plan.name,
                    partitionCount: topic.partitionCount,
                    source: try context.connectors.source(table.schema, created: topic.createdTime),
                    failed: { [weak self] error in await self?.noteFailure(of: name, error) })
                failures[name] = nil
            } catch {
                failures[name] = "\(error)"
                context.logger.error(
                    "the connector cannot start",
                    metadata: ["table": "\(state.catalog.name(of: name))", "error": "\(error)"])
            }
        }
        bell.ring()
    }

    private func noteFailure(of table: RelationID, _ error: ConnectorError?) {
        idle[table] = error?.message
        guard let error else { return }
        context.logger.error(
            "a source has nothing to read",
            metadata: ["table": "\(state.catalog.name(of: table))", "error": "\(error.message)"])
    }

    /// The names of the tables under a relation that get no more records. They make the relation stale.
    func staleTables(under name: RelationID) -> [String] {
        let epochs = generation.progress
        guard !epochs.stoppedSources.isEmpty || !idle.isEmpty else { return [] }
        let stopped = epochs.stoppedTables(under: name, state).map(\.table)
        return state.catalog.names(of: Set(stopped + state.tables(under: name).map(\.id).filter { idle[$0] != nil }))
    }

    /// Runs the connectors, each in its own task, until the task is cancelled.
    func run() async {
        await withDiscardingTaskGroup { group in
            var begun: [Connector] = []
            while !Task.isCancelled {
                begun.removeAll { old in !running.values.contains { $0 === old } }
                for name in running.keys.sorted() {
                    guard let connector = running[name], !begun.contains(where: { $0 === connector }) else {
                        continue
                    }
                    begun.append(connector)
                    group.addTask { await connector.run() }
                }
                await bell.wait()
            }
        }
    }
}
