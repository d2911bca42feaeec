internal import Synchronization

/// When the next epoch is due, as the driver has told this node. Sources gather their records until then, because an
/// earlier append would not show them sooner. Times are nanoseconds of the ``MonotonicClock``.
package final class EpochPace: Sendable {
    private let state = Mutex<(began: Int64, interval: Int64)>((0, 0))
    private let backlogs = Mutex<Set<String>>([])

    private let delayMax: Duration

    package init(delayMax: Duration = .zero) { self.delayMax = delayMax }

    /// The time between two batches of a source in Kafka.
    package var batchInterval: Duration { delayMax / 2 }

    /// For sources in Kafka: lets records gather after a batch that began at this time. Each batch costs the brokers a
    /// transaction or two, which no epoch measures.
    package func gather(since began: ContinuousClock.Instant) async {
        let rest: Duration = began + batchInterval - .now
        if rest > .zero { await AsyncSignal().wait(atMost: rest) }
    }

    /// Says whether the source of a topic has more records than it can append at once.
    package func note(backlog: Bool, of topic: String) {
        backlogs.withLock { if backlog { $0.insert(topic) } else { $0.remove(topic) } }
    }

    /// Whether a source on this node catches up with one of these topics.
    package func hasBacklog(in topics: [String]) -> Bool { backlogs.withLock { topics.contains(where: $0.contains) } }

    package func begin(_ plan: StepPlan) {
        guard plan.dataflow == .main else { return }
        state.withLock { $0 = (MonotonicClock.nanoseconds, 1_000 * (plan.nextIn ?? 0)) }
    }

    /// Whether the driver may wait for more records before it begins the next epoch.
    package var isPaced: Bool { state.withLock { $0.interval > 0 } }

    /// When the epoch is due that will cover records appended after `time`. The epoch for the append at `time` itself
    /// may not have begun yet.
    func nextEpoch(afterAppendAt time: Int64) -> Int64 { state.withLock { max($0.began, time) + $0.interval } }
}

/// Tracks whether it pays for a source to wait for more records. It does not if the sender waits for the result of each
/// record, so waiting stops after three waits that brought nothing.
package struct Batching: Sendable, Equatable {
    private var emptyWaits: Int = 0

    package init() {}

    package var isUseful: Bool { emptyWaits < 3 }

    package mutating func noteWait(broughtMore: Bool) { emptyWaits = broughtMore ? 0 : emptyWaits + 1 }

    /// Notes that records arrived while earlier ones were being appended, which shows that waiting pays again.
    package mutating func noteOverlap() { emptyWaits = 0 }
}
