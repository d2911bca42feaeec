internal import Actors
internal import Synchronization

/// Wakes one task when something that it waits for may have happened. Make it before the first look, so that nothing is missed.
package final class News: Sendable {
    package enum Kind: Sendable {
        /// A record of the control log was accepted, or a change has taken effect.
        case catalog
        /// The same, or queries see another epoch.
        case epochs
        /// The status of connectors and nodes. Nobody announces that, so it is asked for at short intervals.
        case status
    }

    private let kind: Kind
    private let bell: Doorbell = Doorbell()
    private let desk: NewsDesk

    fileprivate init(_ kind: Kind, _ desk: NewsDesk) {
        self.kind = kind
        self.desk = desk
        desk.bells.withLock { $0[ObjectIdentifier(bell)] = (kind, bell) }
    }

    deinit { desk.bells.withLock { $0[ObjectIdentifier(bell)] = nil } }

    /// Waits for news, but no longer than `limit`. Returns false if the task is cancelled.
    package func next(within limit: Duration = .seconds(1)) async -> Bool {
        await bell.wait(atMost: kind == .status ? min(limit, .milliseconds(50)) : limit)
        return !Task.isCancelled
    }
}

/// Passes the events of a node on to all ``News``.
final class NewsDesk: Sendable {
    fileprivate let bells: Mutex<[ObjectIdentifier: (kind: News.Kind, bell: Doorbell)]> = Mutex([:])

    init(control: ControlLog, generation: CurrentGeneration, served: Served) {
        control.accepted.listen(self) { desk, _ in desk.ring(.catalog) }
        generation.finished.listen(self) { desk, _ in desk.ring(.catalog) }
        served.relationsChanged.listen(self) { desk, _ in desk.ring(.catalog) }
        served.committed.listen(self) { desk, _ in desk.ring(.epochs) }
    }

    func news(of kind: News.Kind) -> News { News(kind, self) }

    private func ring(_ event: News.Kind) {
        bells.withLock { all in
            for (kind, bell) in all.values where event == .catalog || kind == event { bell.ring() }
        }
    }
}

extension Coordinator {
    package nonisolated func news(of kind: News.Kind) -> News { desk.news(of: kind) }
}
