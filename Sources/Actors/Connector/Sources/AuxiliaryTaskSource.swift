package import Log

// A database source has one task that follows the database's change log, but some of its work happens outside that
// task. Other nodes can help to read a large table's first copy, and while the source is not reading, somebody must
// watch how much log the database keeps for it. This file has the protocol for such work, and the loops that run it on
// a node.
//
// A source's *positions* are named values that it stores in Dataprism's log, mainly to remember how far it has read. To
// *fence* a helper means that the log refuses its further appends.

/// A source whose task can have other nodes read for it. These helpers communicate with the task through the source's
/// positions.
package protocol AuxiliaryTaskSource: SplitSource {
    /// Whether the task asks other nodes to read for it.
    func wantsHelp(_ positions: [String: [UInt8]]) -> Bool

    /// Reads for the task as long as it wants help. ``SourceTask/fence(helper:)`` stops a helper from appending.
    func help(as name: String, _ task: SourceTask) async throws(ConnectorError)

    /// Reports how many bytes the external system keeps for the source, again and again until it is cancelled. It is
    /// called while the task does not read.
    func watch(token: String, _ positions: [String: [UInt8]], report: @Sendable (Int64?) async -> Void)
        async throws(ConnectorError)
}

extension SourceTask {
    /// Fences a helper. Once this returns, the helper can append nothing until it has read the positions again.
    package func fence(helper name: String) async throws(ConnectorError) {
        _ = try await stored.writer(ofHelper: name, host.log)
    }
}

extension PositionLog {
    fileprivate nonisolated func writer(ofHelper name: String, _ log: any EventLog) async throws(ConnectorError)
        -> any LogWriter
    {
        let source: Substring = partition.topic.dropFirst(Self.topicPrefix.count)
        do throws(LogError) {
            return try await log.openWriter(log.ownTopic("_dataprism.task.h\(name).\(source)"))
        } catch {
            throw ConnectorError(error)
        }
    }
}

extension SourceStart {
    /// How often a node looks whether its help is wanted.
    private static let helpInterval: Duration = .milliseconds(500)

    /// Helps whenever the task wants it, until it is cancelled.
    ///
    /// - Parameter name: letters and digits that no other node has.
    package func help(as name: String, _ log: any EventLog) async throws(ConnectorError) {
        let tables: [FedTable] = try connectors.tables(of: group.members)
        guard let source = try connectors.source(for: tables) as? any AuxiliaryTaskSource else { return }
        let stored: PositionLog = PositionLog(topic: PositionLog.topic(of: group.id, in: log), log: log)
        while true {
            try await ConnectorError.sleep(for: Self.helpInterval)
            guard source.wantsHelp(try await stored.newest()) else { continue }
            let writer: any LogWriter = try await stored.writer(ofHelper: name, log)
            try await catchUp(stored, writer)
            let task: SourceTask = SourceTask(
                index: 0, count: 1, token: "", tables: tables, writer: writer, stored: stored,
                host: SourceHost(log: log, meter: SourceMeter()))
            try await task.perform { () async throws(ConnectorError) in try await source.help(as: name, task) }
        }
    }

    /// See ``AuxiliaryTaskSource/watch(token:_:report:)``.
    package func watch(_ log: any EventLog, report: @escaping @Sendable (Int64?) async -> Void)
        async throws(ConnectorError)
    {
        guard let source = try connectors.source(for: connectors.tables(of: group.members)) as? any AuxiliaryTaskSource
        else {
            return
        }
        let stored: PositionLog = PositionLog(topic: PositionLog.topic(of: group.id, in: log), log: log)
        let positions: [String: [UInt8]] = try await stored.newest()
        guard let token: String = try await Self.plan(in: stored)?.token else { return }
        try await DedicatedThread().run { () async throws(ConnectorError) in
            try await source.watch(token: token, positions, report: report)
        }
    }
}
