package import Log

/// Supervises one task of a source, and restarts it after a failure. A source fills tables from an external system,
/// such as Kafka or PostgreSQL, which may be down at any time, and that must affect no other source. A task is one of
/// the source's parallel readers.
///
/// The node calls ``run()`` once, and ``stop()`` to end the task. Each run of the connector's code is called a *try*.
/// After a failure, another try starts, with growing delays, unless the error is final. Meanwhile the node can ask for
/// the task's ``status``, and for the *phases* of its tables, which say how complete each table is (loading, live,
/// stopped, and so on). The tables that one source fills are its *group*.
package actor Connector {
    let log: any EventLog
    private let work: @Sendable (SourceHost) async throws(ConnectorError) -> Void
    private let meter: SourceMeter
    private let pace: EpochPace
    private let stopSignal = AsyncSignal()
    private var current: ConnectorStatus
    /// Why the connector does nothing: it has stopped, or its input is missing.
    package private(set) var failure: ConnectorError?
    private let failed: @Sendable (ConnectorError?) async -> Void
    private var backoff: Backoff
    /// Whether the cluster's control log has assigned the task to this node. Such a task tries again even after it was
    /// fenced, which means that another writer has taken over its right to append.
    private let isPlaced: Bool

    private static let standardBackoff: Backoff = Backoff(first: .milliseconds(200), most: .seconds(30))
    /// After a try that has lasted this long, the delays start over.
    private static let steadyTime: Duration = .seconds(60)
    /// The tables of a task that has failed for this long count as stopped. A lost connection is usually back sooner.
    private static let failingTimeMax: Duration = .seconds(10)

    /// - Parameter isPlaced: whether the control log assigns the task to this node, and the task is stopped when that
    ///   assignment ends. A node that fences such a task has an outdated assignment, and will give up.
    /// - Parameter failed: called when ``failure`` changes.
    /// - Parameter phasesChanged: is notified when ``phases(of:loads:)`` may give another answer.
    package init(
        name: String, log: any EventLog, _ start: SourceStart, isPlaced: Bool, pace: EpochPace = EpochPace(),
        phasesChanged: AsyncSignal? = nil, failed: @escaping @Sendable (ConnectorError?) async -> Void
    ) {
        meter = SourceMeter(phasesChanged: phasesChanged)
        (self.log, self.isPlaced, self.failed, backoff) = (log, isPlaced, failed, Self.standardBackoff)
        self.pace = pace
        work = { host async throws(ConnectorError) in try await start.run(host) }
        current = ConnectorStatus(connector: name, state: .starting)
    }

    /// For a source with one task and one position.
    package init(
        name: String, log: any EventLog, topic: String, partitionCount: Int, source: any ConnectorSource,
        backoff: Backoff? = nil
    ) {
        (self.log, isPlaced, self.backoff) = (log, false, backoff ?? Self.standardBackoff)
        meter = SourceMeter()
        pace = EpochPace()
        failed = { _ in }
        work = { host async throws(ConnectorError) in
            try await SourceStart.run(source, topic: topic, partitionCount: partitionCount, host)
        }
        current = ConnectorStatus(connector: name, state: .starting)
    }

    nonisolated var progress: SourceProgress { meter.progress }

    package var status: ConnectorStatus { status(of: nil) }

    /// The task's status as the table with this topic sees it. With nil, the status covers all tables of the group.
    package func status(of topic: String?) -> ConnectorStatus {
        var status: ConnectorStatus = current
        let figures: SourceMeter.Figures = meter.figures
        if status.state == .running, !figures.hasBegun { status.state = status.restarts == 0 ? .starting : .waiting }
        for (name, count) in figures.counts where topic == nil || name == topic {
            status.records += Int64(count.records)
            status.bytes += Int64(count.bytes)
        }
        var notes: [String] = (figures.notes[nil] ?? []) + (topic.flatMap { figures.notes[$0] } ?? [])
        if let shown = topic.flatMap({ figures.shown[$0] }), status.state == .running {
            if shown.isFailure { (status.state, status.lastError) = (.waiting, shown.text) }
            if !shown.isFailure { notes.append(shown.text) }
        }
        if !notes.isEmpty { status.notes = notes }
        status.behind = status.state == .finished ? SourceLag(records: 0, microseconds: 0) : figures.lag
        // A failing task reports no lag, but still falls behind.
        if current.state != .finished, let since: ContinuousClock.Instant = figures.failingSince {
            let time: Int64 = Int64((.now - since) / .microseconds(1))
            status.behind = SourceLag(
                microseconds: (figures.lag?.microseconds ?? 0) + time, heldBytes: figures.lag?.heldBytes)
        }
        return status
    }

    /// Returns how complete the tables with these topics are, as far as this task fills them.
    ///
    /// - Parameter loads: whether the connector reports when it has caught up. Otherwise it is live as soon as it runs.
    package func phases(of topics: [String], loads: Bool) -> TaskPhases {
        let figures: SourceMeter.Figures = meter.figures
        let failingTime: Duration? = figures.failingSince.map { .now - $0 }
        var phases = TaskPhases()
        phases.declaration = figures.declarations
        phases.hasAppended = figures.records > 0
        phases.isFailing = failingTime != nil
        for topic in topics {
            if current.state == .finished {
                phases.byTopic[topic] = .finished
            } else if let declared: SourcePhase = figures.declared?[topic] {
                phases.byTopic[topic] = declared
            } else if failure != nil || failingTime ?? .zero > Self.failingTimeMax {
                phases.byTopic[topic] = .stopped
            } else if figures.declared != nil || !figures.hasBegun || phases.isFailing {
                continue
            } else if figures.shown[topic]?.isFailure == true {
                phases.byTopic[topic] = .stopped
            } else if figures.hasCaughtUp || !loads {
                phases.byTopic[topic] = .live
            }
        }
        return phases
    }

    /// Tells the task that the log has the phases of this ``TaskPhases/declaration``, so that it may continue.
    package nonisolated func confirmPhases(_ declaration: Int) { meter.confirm(declaration: declaration) }

    /// Ends the task for good.
    package nonisolated func stop() { stopSignal.notify() }

    /// Runs until the source has no more records, ``stop()`` is called or the task is cancelled.
    package func run() async {
        let host = SourceHost(log: log, meter: meter, pace: pace)
        await withTaskGroup(of: Void.self) { group in
            group.addTask { await self.runTries(host) }
            group.addTask { await self.stopSignal.wait() }
            group.addTask { await self.watchRecovery() }
            await group.next()
            group.cancelAll()
        }
        if current.state != .finished { current.state = .stopped }
    }

    private func runTries(_ host: SourceHost) async {
        while !Task.isCancelled {
            let (before, began): (Int, ContinuousClock.Instant) = (meter.figures.records, .now)
            do throws(ConnectorError) {
                current.state = .running
                try await work(host)
                await progress.close()
                // A source may also return because it was cancelled.
                guard !Task.isCancelled else { return }
                current.state = .finished
                await note(nil)
                return
            } catch {
                await progress.close()
                if Task.isCancelled { return }
                let isFinal: Bool = error.isFinal && !(error.isFenced && isPlaced)
                meter.fail()
                current.lastError = error.message
                await note(isFinal || error.isMissing ? error : nil)
                current.state = .waiting
                if isFinal {
                    // The error stays visible until somebody acts.
                    current.state = .stopped
                    return
                }
            }
            if meter.figures.records > before || .now - began > Self.steadyTime { backoff.reset() }
            do {
                try await Task.sleep(for: backoff.next())
            } catch {
                return
            }
            current.restarts += 1
        }
    }

    /// Clears ``failure`` once a later try reads the input that was missing.
    private func watchRecovery() async {
        while !Task.isCancelled {
            await meter.recovered.wait()
            if current.state == .running, !Task.isCancelled { await note(nil) }
        }
    }

    private func note(_ error: ConnectorError?) async {
        defer { meter.phasesChanged?.notify() }
        guard failure != error else { return }
        failure = error
        await failed(error)
    }
}
