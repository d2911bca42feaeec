internal import Actors
internal import Cluster
internal import Dataflow
internal import Log

/// The status of the connectors of tables and sinks.
extension Reports {
    /// The status of the tasks that this node runs, including those of sinks.
    func ownConnectors() async -> [String: ConnectorStatus] {
        var found = await sinks.status()
        for (table, connector) in connectors.running {
            var status = await connector.status
            status.node = seat.own?.name.text
            found[state.catalog.name(of: table)] = status
        }
        for topic in state.orderedTopics {
            guard let failure = sources.outside.lastLook(at: topic)?.outage else { continue }
            for table in topic.tables {
                var status = ConnectorStatus(connector: table.schema.connector, state: .waiting)
                status.node = seat.own?.name.text
                status.lastError = failure
                found[state.catalog.name(of: table.schema.id)] = status
            }
        }
        for (table, failure) in connectors.failures where seat.runsTask(of: table) {
            guard case .table(let schema) = state.catalog[table]?.kind else { continue }
            var status = ConnectorStatus(connector: schema.connector, state: .stopped)
            status.node = seat.own?.name.text
            status.lastError = failure
            found[state.catalog.name(of: table)] = status
        }
        return found
    }

    /// The status of connectors on other nodes, by table. If a node does not answer, the status says so.
    func connectorsElsewhere() async -> [String: ConnectorStatus] {
        guard let own = seat.own, let assignment = state.cluster.assignment else { return [:] }
        var elsewhere = assignment.tasks.map { (node: $0.node, task: state.catalog.name(of: RelationID($0.task))) }
        if let driver = seat.gate?.driver { elsewhere += sinks.names.map { (driver, $0) } }
        elsewhere.removeAll { $0.node == own }
        guard !elsewhere.isEmpty else { return [:] }
        let reports = await ask(Set(elsewhere.map(\.node)))
        var found: [String: ConnectorStatus] = [:]
        for report in reports {
            guard let member = report.node else { continue }
            for task in elsewhere where task.node == member {
                guard let connector = connector(of: task.task) else { continue }
                var status = ConnectorStatus(connector: connector, state: .starting)
                switch report.answer {
                case .success(let answer): status = answer.connectors[task.task] ?? status
                case .failure(let error):
                    status.state = .waiting
                    status.lastError = "its node does not answer: \(error.message)"
                }
                status.node = member.name.text
                found[task.task] = status
            }
        }
        return found
    }

    private func connector(of name: String) -> String? {
        if case .table(let schema) = state.catalog[named: name]?.kind { return schema.connector }
        return sinks.connector(of: name)
    }

    /// The status of every table and sink with a connector. `others` holds the answers of other nodes.
    func connectorStatus(_ others: [String: ConnectorStatus]) async -> [String: ConnectorStatus] {
        let own = await ownConnectors()
        var found: [String: ConnectorStatus] = [:]
        for name in sinks.names { found[name] = own[name] ?? others[name] }
        for topic in state.orderedTopics {
            for table in topic.tables where !table.schema.connector.isEmpty {
                let name: String = self.state.catalog.name(of: table.schema.id)
                let state: ConnectorStatus.State = context.connectors.hasTask(table.schema) ? .starting : .passive
                var status = ConnectorStatus(connector: table.schema.connector, state: state)
                let notes = sources.outside.lastLook(at: topic)?.notes ?? []
                if !notes.isEmpty { status.notes = notes }
                found[name] = own[name] ?? others[name] ?? status
            }
        }
        for (name, status) in found {
            guard let note = context.connectors.shortcomings(of: status.connector) else { continue }
            found[name]?.notes = (status.notes ?? []) + [note]
        }
        guard seat.pause != nil else { return found }
        return found.mapValues { status in
            var status = status
            (status.state, status.lastError) = (.waiting, Self.paused)
            return status
        }
    }

    static let paused = "paused by --safe"
}
