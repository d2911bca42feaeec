internal import Actors
internal import Dataflow
internal import Log

/// What has happened to the topics of the main lane since its last epoch.
struct TopicChanges: Sendable {
    /// The frontier names of topics whose feeds have changed, so that the next plan names all their partitions. nil for all.
    var touched: Set<String>?
    /// By topic, the ends of the records that new tables find in it.
    var found: [String: [TopicPartition: Int64]] = [:]
    /// Whether the frontier may have topics that nothing reads any more.
    var mayHaveUnread: Bool = true
}

/// The frontier names the topics that tables read, and no others.
extension EpochDriver {
    /// Call it between two epochs.
    mutating func followTopics(_ fold: ControlState) {
        // So a table on such a topic is built beside the others, and has these records when it comes.
        for (name, ends) in topics.found where fold.topics[name] != nil {
            topics.found[name] = nil
            guard !readTopics.contains(name) else { continue }
            clock.skip(to: ends)
            // No look takes them for input now, and a table that begins behind them needs no epoch of its own.
            isForced = true
        }
        guard topics.mayHaveUnread else { return }
        // No epoch will cover these.
        if !isCaughtUp { startEnds = startEnds.filter { !isUnread($0.key.topic, fold) } }
        guard fold.readsMovedOffsets else { return }
        topics.mayHaveUnread = false
        var unread = Set(clock.frontier.topics.filter { isUnread($0, fold) })
        guard !unread.isEmpty else { return }
        // A table that a change replaces keeps its feeds until the names switch.
        unread.subtract(reports.topics.union(builds.values.flatMap(\.topics)))
        clock.forget(unread)
        if !unread.isEmpty { isForced = true }
    }

    private func isUnread(_ name: String, _ fold: ControlState) -> Bool {
        name != PlatformTopic.clock.topic && fold.topic(inFrontiers: name) == nil
    }
}
