internal import Actors
package import Log

/// The pipeline processes its input in numbered batches, called epochs. Small epochs make new records visible sooner,
/// but each epoch has a fixed cost. This type makes that trade-off: it decides when the next epoch begins and which
/// records it covers. ``EpochDriver``, which runs the epochs, tells it the partitions' ends and when an epoch has
/// finished. It does no I/O, and is given the time.
///
/// The next epoch begins when the last one is done and there is input. So a quiet node answers in milliseconds, and a
/// busy one works in large, cheap epochs. Without input, nothing happens. *Paced* partitions belong to generators that
/// make records at a set rate, so they always have a little more input. If only they have input, an epoch begins once
/// per ``Limits/tick``.
///
/// If small epochs keep following each other, the clock rests between them. Their interval grows with their cost, up to
/// ``Limits/delayMax``. See docs/decisions/0067-small-changes.md.
package struct EpochClock: Sendable, Equatable {
    package struct Limits: Sendable, Equatable {
        /// The limit for one partition in one epoch.
        package var recordsMax: Int64
        package var bytesMax: Int64
        /// The shortest time between two epochs that have only paced input, in microseconds.
        package var tick: Int64
        /// The longest that records wait for more, in microseconds.
        package var delayMax: Int64 = 0

        package init(recordsMax: Int64, bytesMax: Int64, tick: Int64) {
            precondition(recordsMax > 0 && bytesMax > 0 && tick > 0)
            self.recordsMax = recordsMax
            self.bytesMax = bytesMax
            self.tick = tick
        }
    }

    package enum Event: Sendable, Equatable {
        /// The ends of the partitions that may have input, as one consistent cut. Those in `paced` grow by the clock
        /// alone. With `isForced`, an epoch is wanted even without input, because a view waits to become active.
        case ends([TopicPartition: Int64], paced: Set<TopicPartition>, isForced: Bool)
        /// The running epoch is done. The value holds the payload bytes that it read.
        case finished(bytesRead: [TopicPartition: Int])
    }

    package enum Effect: Sendable, Equatable {
        /// Begin this epoch. Partitions in `limited` have more input than it takes.
        case begin(epoch: Epoch, frontier: Frontier, limited: Set<TopicPartition>)
        /// Ask again at this time (microseconds since 1970), unless something happens first.
        case wake(at: Int64)
        /// Ask again at this time, or when a reader waits for the input. The epoch then begins.
        case rest(until: Int64)
    }

    package let limits: Limits
    /// The last epoch that began, and what it covers. 0 before the first.
    package private(set) var epoch: Epoch
    package private(set) var frontier: Frontier
    package private(set) var isRunning = false
    /// The most records that the next epoch takes from one partition, so that no epoch takes long.
    private var pace: Int64
    private var begun: Int64 = .min
    /// The frontier at which the running epoch began.
    private var before = Frontier()
    private var taken: [TopicPartition: Int64] = [:]
    /// The average payload bytes of a record in each partition, in the last epoch that read any.
    private var recordBytes: [TopicPartition: Int64] = [:]

    /// The microseconds that recent epochs have taken.
    private var cost: Int64 = 0
    /// When the next epoch is due. After a quiet time, this is up to ``burstMax`` intervals in the past, so that a few
    /// epochs can run without a rest.
    private var due: Int64 = .min
    private var batching = Batching()
    /// How many records waited when the present rest began.
    private var recordsBeforeRest: Int64?
    private var hasJustFinished: Bool = false

    /// How many epochs may run without a rest after a quiet time.
    private static let burstMax: Int64 = 4

    /// How many nodes run the epochs.
    package var nodeCount: Int = 1
    /// The topics that each epoch reads to their ends.
    var unlimited: Set<String> = []

    /// The target time between two epochs, in microseconds. It grows a little slower than the cost, so a load near the
    /// limit still has short epochs, and reaches ``Limits/delayMax`` at a cost of 100 ms. The cost counts once for each
    /// node, because each spends that time. Beyond three nodes, the added cores make up for it.
    private var interval: Int64 {
        let share = min(1, Double(cost) * Double(min(nodeCount, 3)) / 100_000)
        return Int64((share * share.squareRoot()).squareRoot() * Double(limits.delayMax))
    }

    /// Microseconds from the beginning of the last epoch until the next is due. nil if it is due at once.
    var nextIn: Int64? {
        // Epochs that take more than half of the interval may stay behind their schedule for ever. The next epoch is
        // then expected no earlier than the end of this one.
        let end: Int64 = cost > interval / 2 ? max(due, begun + cost) : due
        return end > begun ? end - begun : nil
    }

    /// The time until which a small amount of input waits for more.
    package var restsUntil: Int64 { batching.isUseful ? due : .min }

    package init(limits: Limits, epoch: Epoch, frontier: Frontier) {
        self.limits = limits
        self.epoch = epoch
        self.frontier = frontier
        pace = min(limits.recordsMax, Self.firstRecords)
    }

    package mutating func handle(_ event: Event, now: Int64) -> [Effect] {
        switch event {
        case .finished(let bytesRead):
            precondition(isRunning, "epoch \(epoch) finished twice")
            (isRunning, hasJustFinished) = (false, true)
            // One long epoch says little about the next.
            cost += (min(max(now - begun, 0), 2 * cost + 4_000, limits.delayMax) - cost) / 8
            pace = Self.pace(pace, taken: taken.values.max() ?? 0, in: now - begun, most: limits.recordsMax)
            for (partition, bytes) in bytesRead {
                guard let records = taken[partition], records > 0 else { continue }
                recordBytes[partition] = max(1, Int64(bytes) / records)
            }
            return []
        case .ends(let ends, let paced, let isForced):
            return isRunning ? [] : begin(ends, paced: paced, isForced: isForced, now: now)
        }
    }

    private mutating func begin(
        _ ends: [TopicPartition: Int64], paced: Set<TopicPartition>, isForced: Bool, now: Int64
    ) -> [Effect] {
        let open = ends.filter { $0.value > frontier[$0.key] }
        if rests(open.filter { !paced.contains($0.key) }, now: now, isForced: isForced) { return [.rest(until: due)] }
        if !isForced {
            guard !open.isEmpty else { return [] }
            if open.keys.allSatisfy({ paced.contains($0) }), begun != .min, now < begun + limits.tick, now >= begun {
                return [.wake(at: begun + limits.tick)]
            }
        }
        var next = frontier
        var limited: Set<TopicPartition> = []
        taken = [:]
        for (partition, end) in open {
            let most = unlimited.contains(partition.topic) ? .max : recordsMax(partition)
            let count = min(end - frontier[partition], most)
            if count < end - frontier[partition] { limited.insert(partition) }
            next[partition] = frontier[partition] + count
            taken[partition] = count
        }
        epoch += 1
        (frontier, before) = (next, frontier)
        begun = now
        due = min(max(due, now - Self.burstMax * interval), now) + interval
        isRunning = true
        return [.begin(epoch: epoch, frontier: next, limited: limited)]
    }

    /// Begins an epoch that covers these ends, whatever the limits.
    mutating func begin(recorded ends: [TopicPartition: Int64], now: Int64) {
        skip(to: ends)
        _ = begin([:], paced: [], isForced: true, now: now)
    }

    /// Takes the ends of the partitions that have input. Returns whether these records wait for more.
    private mutating func rests(_ ends: [TopicPartition: Int64], now: Int64, isForced: Bool) -> Bool {
        let records: Int64 = ends.reduce(0) { $0 + $1.value - frontier[$1.key] }
        if exchange(&hasJustFinished, with: false), records > 0 { batching.noteOverlap() }
        if let before = recordsBeforeRest.take() {
            batching.noteWait(broughtMore: records > before)
            return false
        }
        guard !isForced, records > 0, now >= begun, now < restsUntil,
            ends.allSatisfy({ $0.value - frontier[$0.key] < min(Self.recordsMin, recordsMax($0.key)) })
        else { return false }
        recordsBeforeRest = records
        return true
    }

    /// Replaces the new epoch's end offsets with `aligned`, which the caller has moved so that the epoch includes each
    /// atomic append either whole or not at all.
    package mutating func align(_ aligned: Frontier) {
        precondition(isRunning, "no epoch to align")
        let aligned: Frontier = aligned.merging(before)
        for partition in taken.keys { taken[partition]? += aligned[partition] - frontier[partition] }
        frontier = aligned
    }

    /// Makes the next epoch cover these ends, however many records that takes. Call it between two epochs.
    mutating func skip(to ends: [TopicPartition: Int64]) { frontier = frontier.merging(Frontier(ends)) }

    /// Removes topics from the frontier. Call it between two epochs.
    mutating func forget(_ topics: Set<String>) {
        frontier.remove(topics)
        recordBytes = recordBytes.filter { !topics.contains($0.key.topic) }
    }

    private func recordsMax(_ partition: TopicPartition) -> Int64 {
        guard let bytes = recordBytes[partition] else { return pace }
        return max(1, min(pace, limits.bytesMax / bytes))
    }

    // MARK: The pace

    /// How many records an epoch takes from a partition at first, while their cost is unknown.
    private static let firstRecords: Int64 = 65_536
    /// An epoch with no more records than this costs about as much as one with a few.
    package static let smallRecordsMax: Int64 = 256
    /// The lowest pace. With fewer records, a step's fixed cost would outweigh the gain.
    private static let recordsMin: Int64 = 1_000
    /// The longest that a step should take, in microseconds.
    private static let timeMax: Int64 = 2_000_000

    /// Lowers the pace to its first value, because each record now causes more work than before.
    package mutating func beginSlowly() { pace = min(pace, Self.firstRecords) }

    /// Returns the most records that the next step takes from a partition, given that the last step took `taken`
    /// records in `time` microseconds.
    static func pace(_ pace: Int64, taken: Int64, in time: Int64, most: Int64) -> Int64 {
        if time > timeMax { return min(most, max(recordsMin, min(pace, taken) * timeMax / time)) }
        return taken >= pace && time < timeMax / 4 ? min(most, pace * 4) : pace
    }
}
