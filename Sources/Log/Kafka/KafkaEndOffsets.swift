/// Dataprism processes its log in steps, called *epochs*. Before each epoch, the node that begins the epochs must know
/// where the partitions end. For a log in Kafka, asking the brokers each time would add a round trip. So this value,
/// which does no I/O, derives the ends from this process's own commits where that is safe.
///
/// A transaction of this process moves the ends if its records follow them without a gap: then no record of an open
/// transaction lies below, and no other append is split. The one gap allowed is the *marker* with which Kafka ended the
/// same producer's previous transaction, which takes an offset. Any other news is a *doubt*, after which
/// ``take(since:)`` returns no ends and the caller asks the brokers. See docs/decisions/0107-topic-to-topic.md.
package struct KafkaEndOffsets {
    private struct Commit {
        let producer: String
        let end: Int64
        /// The next commit is expected before this time.
        let expiry: ContinuousClock.Instant
    }

    package private(set) var ends: [TopicPartition: Int64] = [:]
    /// Whether the brokers were seen to end transactions with a marker, which takes an offset. Not every kind of broker
    /// does.
    package var hasMarkers: Bool = false
    var hasSeenEpoch: Bool = false
    private var commits: [TopicPartition: Commit] = [:]
    /// Where this process's first commit to each partition has ended.
    private var firstEnds: [TopicPartition: Int64] = [:]
    /// The ends that have moved since the last call of ``take(since:)``. nil before the first call.
    private var moved: [TopicPartition: Int64]?
    /// The ends of ordered appends that ``ends`` has not reached. No later ordered append may overtake them.
    private var unreached: [TopicPartition: Int64] = [:]
    /// A counter that grows with each doubt and each call of ``take(since:)``.
    private var version: Int = 1

    /// How long a commit counts as recent. The brokers confirm a commit before its partitions show it, and the next
    /// commit often follows within this time.
    package static let freshTime: Duration = .milliseconds(250)
    /// A transaction with at least this many records counts as recent for longer, because such transactions follow each
    /// other more slowly.
    private static let backlogRecordsMin: Int64 = 5_000

    package init() {}

    /// Whether another node drives the epochs, and so finds the ends of tables.
    var isFollower: Bool { hasSeenEpoch && moved == nil }

    package mutating func doubt() { version += 1 }

    package mutating func forget(_ topic: String) {
        ends = ends.filter { $0.key.topic != topic }
        commits = commits.filter { $0.key.topic != topic }
        firstEnds = firstEnds.filter { $0.key.topic != topic }
        unreached = unreached.filter { $0.key.topic != topic }
        doubt()
    }

    /// Inspects the batches that a read from `offset` has returned. A gap of one offset right after a commit of this
    /// process shows that the brokers write markers.
    package mutating func note(_ batches: [RecordBatch], of partition: TopicPartition, from offset: Int64) {
        guard !hasMarkers else { return }
        hasMarkers = zip([offset] + batches.map(\.end), batches).contains { end, next in
            next.firstOffset == end + 1 && (end == firstEnds[partition] || end == commits[partition]?.end)
        }
    }

    /// Records an end that the brokers or an epoch have reported. The end must not split an append.
    package mutating func learn(_ end: Int64, of partition: TopicPartition) {
        guard end > ends[partition] ?? -1 else { return }
        ends[partition] = end
        doubt()
    }

    /// Returns an end from the brokers without the marker of a recent commit, because a marker alone is not worth an
    /// epoch.
    package func withoutMarker(_ end: Int64, of partition: TopicPartition, now: ContinuousClock.Instant) -> Int64 {
        guard hasMarkers, let last: Commit = commits[partition], end == last.end + 1, ends[partition] == last.end,
            now < last.expiry
        else { return end }
        return last.end
    }

    /// Records a committed atomic append of this process, given all its runs of offsets in order. Returns the offsets
    /// before the runs that are known to be markers.
    ///
    /// - Parameter isOrdered: whether the append has a ``PartitionAppend/orderedAt``.
    package mutating func commit(
        _ runs: [(partition: TopicPartition, run: OffsetRun)], by producer: String, isOrdered: Bool = false,
        now: ContinuousClock.Instant
    )
        -> [(partition: TopicPartition, offset: Int64)]
    {
        var markers: [(partition: TopicPartition, offset: Int64)] = []
        var reached: [TopicPartition: Int64] = [:]
        if isOrdered { unreached = unreached.filter { ends[$0.key] ?? 0 < $0.value } }
        var follows: Bool = moved != nil && (!isOrdered || unreached.isEmpty)
        for (partition, run) in runs {
            // A producer's marker comes before its next transaction.
            let last: Commit? = hasMarkers && reached[partition] == nil ? commits[partition] : nil
            let isBehindMarker: Bool = last?.producer == producer && last?.end == run.offset - 1
            if isBehindMarker { markers.append((partition, run.offset - 1)) }
            let end: Int64? = reached[partition] ?? ends[partition]
            follows = follows && (end == run.offset || isBehindMarker && end == run.offset - 1)
            reached[partition] = run.end
        }
        let isBacklog: Bool = runs.reduce(0) { $0 + $1.run.count } >= Self.backlogRecordsMin
        let expiry: ContinuousClock.Instant = now + Self.freshTime * (isBacklog ? 4 : 1)
        if !hasMarkers { firstEnds.merge(reached) { first, _ in first } }
        for (partition, end) in reached { commits[partition] = Commit(producer: producer, end: end, expiry: expiry) }
        guard follows else {
            if isOrdered { unreached.merge(reached) { $1 } }
            doubt()
            return markers
        }
        ends.merge(reached) { $1 }
        moved?.merge(reached) { $1 }
        return markers
    }

    /// See ``EventLog/ends(since:)``. Only the newest mark counts.
    package mutating func take(since mark: AppendCursor) -> (ends: [TopicPartition: Int64]?, mark: AppendCursor) {
        let found: [TopicPartition: Int64]? = mark.signals == version ? moved : nil
        moved = [:]
        version += 1
        var next = AppendCursor()
        next.signals = version
        return (found, next)
    }
}
