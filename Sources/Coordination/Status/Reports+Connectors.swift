internal import Actors
internal import Cluster
internal import Dataflow
internal import Log

// Collects the status of the connectors of tables and sinks. Their tasks run on different nodes, so this node asks the
// others, and merges the answers into one status for each relation.

extension Reports {
    /// The status of the tasks that this node runs, including those of sinks.
    func ownConnectors() async -> [String: ConnectorStatus] {
        var found = await sinks.status()
        for (table, tasks) in await connectors.status() {
            found[state.catalog.name(of: table)] = ConnectorStatus(tasks: tasks)
        }
        for topic in state.orderedTopics {
            guard let failure = sources.outside.lastLook(at: topic)?.outage else { continue }
            for table in topic.tables {
                var status = ConnectorStatus(connector: table.schema.connector, state: .waiting)
                status.node = membership.own?.name.text
                status.lastError = failure
                found[state.catalog.name(of: table.schema.id)] = status
            }
        }
        return found
    }

    /// The status of connectors on other nodes, by table. If a node does not answer, the status says so.
    func connectorsElsewhere() async -> [String: ConnectorStatus] {
        guard let own = membership.own, let assignment = state.cluster.assignment else { return [:] }
        var elsewhere: [(node: NodeID, name: String, connector: String, task: Int?)] = []
        let nodes: [String: NodeID] = Dictionary(assignment.tasks.map { ($0.task, $0.node) }) { $1 }
        for group in state.sourceGroups {
            for index in 0..<group.taskCount {
                guard let node: NodeID = nodes[group.name(ofTask: index)] else { continue }
                elsewhere += state.tables(of: group).map {
                    (node, state.catalog.name(of: $0.id), $0.connector, group.taskCount > 1 ? index : nil)
                }
            }
        }
        if let driver = membership.gate?.driver {
            elsewhere += sinks.names.map { (driver, $0, sinks.connector(of: $0) ?? "", nil) }
        }
        elsewhere.removeAll { $0.node == own }
        guard !elsewhere.isEmpty else { return [:] }
        let reports = await ask(Set(elsewhere.map(\.node)))
        var found: [String: [ConnectorStatus]] = [:]
        for report in reports {
            guard let member = report.node else { continue }
            for task in elsewhere where task.node == member {
                var status = ConnectorStatus(connector: task.connector, state: .starting)
                switch report.answer {
                case .success(let answer):
                    let told: ConnectorStatus? = answer.connectors[task.name]
                    status = (task.task == nil ? told : told?.tasks?.first { $0.task == task.task }) ?? status
                case .failure(let error):
                    status.state = .waiting
                    status.lastError = "its node does not answer: \(error.message)"
                }
                (status.node, status.task) = (member.name.text, task.task)
                found[task.name, default: []].append(status)
            }
        }
        return found.compactMapValues(ConnectorStatus.init(tasks:))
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
                let tasks: [ConnectorStatus] = [own[name], others[name]].flatMap { $0?.tasks ?? [] }
                found[name] = ConnectorStatus(tasks: tasks) ?? own[name] ?? others[name] ?? status
            }
        }
        for (name, status) in found {
            guard let note = context.connectors.shortcomings(of: status.connector) else { continue }
            found[name]?.notes = (status.notes ?? []) + [note]
        }
        guard membership.pause != nil else { return found }
        return found.mapValues { status in
            var status = status
            (status.state, status.lastError) = (.waiting, paused)
            return status
        }
    }

    var paused: String { membership.pluginPause == nil ? "paused by --safe" : "paused, because a plug-in is missing" }
}
