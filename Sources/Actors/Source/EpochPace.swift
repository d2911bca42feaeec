internal import Synchronization

/// Tells the sources on this node how long they may gather records before they append them to the log.
///
/// Views advance in numbered steps, called *epochs*, and a record becomes visible only with the next epoch. Many small
/// appends in between would cost more, and show nothing sooner. So the node that begins the epochs (the *driver*) says
/// with each one when the next is due, and sources wait until then.
///
/// The class has two related jobs. It spaces out the batches of sources that read Kafka. And it records which sources
/// are catching up with a backlog, so that sinks can wait for larger batches meanwhile. Times are nanoseconds of the
/// ``MonotonicClock``.
package final class EpochPace: Sendable {
    private let state = Mutex<(began: Int64, interval: Int64)>((0, 0))
    private let backlogs = Mutex<Set<String>>([])

    /// The longest time for which records may wait for more, so that they share an epoch.
    private let delayMax: Duration

    package init(delayMax: Duration = .zero) { self.delayMax = delayMax }

    /// The time between two batches of a source that reads Kafka.
    package var batchInterval: Duration { delayMax / 2 }

    /// For sources that read Kafka: waits until ``batchInterval`` has passed since the last batch `began`, so that
    /// records gather. Each batch costs the brokers a transaction or two, and the pace of the epochs does not take that
    /// cost into account.
    package func gather(since began: ContinuousClock.Instant) async {
        let rest: Duration = began + batchInterval - .now
        if rest > .zero { await AsyncSignal().wait(atMost: rest) }
    }

    /// Records whether the source that fills `topic` has more records waiting than it can append at once.
    package func note(backlog: Bool, of topic: String) {
        backlogs.withLock { if backlog { $0.insert(topic) } else { $0.remove(topic) } }
    }

    /// Whether a source on this node has such a backlog for one of these topics.
    package func hasBacklog(in topics: [String]) -> Bool { backlogs.withLock { topics.contains(where: $0.contains) } }

    /// Notes that an epoch begins now, and when its plan says that the next one is due. The steps of replays are
    /// ignored.
    package func begin(_ plan: StepPlan) {
        guard plan.dataflow == .main else { return }
        state.withLock { $0 = (MonotonicClock.nanoseconds, 1_000 * (plan.nextIn ?? 0)) }
    }

    /// Whether the driver may wait for more records before it begins the next epoch.
    package var isPaced: Bool { state.withLock { $0.interval > 0 } }

    /// Returns when the next epoch is due for a source whose last append was at `time`. That is one interval after the
    /// latest epoch began or, if no epoch has begun since that append, one interval after the append.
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
