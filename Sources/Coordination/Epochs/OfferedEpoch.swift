internal import Actors
internal import Log
internal import Synchronization

/// A pushed record normally waits for two disk syncs until queries see it: one for the record itself, and one for the
/// record of the epoch (the step of the pipeline) that covers it. This type saves the second sync. While the pipeline
/// waits for input, it offers the next epoch's record to the log's writer in advance, so that a small append and its
/// epoch are stored together.
///
/// Creating the value makes the offer. Call ``withdraw()`` to end the offer and learn whether the epoch was recorded.
final class OfferedEpoch: Sendable {
    struct Recorded: Sendable {
        /// The partitions that have moved.
        let ends: [TopicPartition: Int64]
        /// The epoch log, including the new record.
        var log: EpochLog
        let recordCount: Int
        var mark = AppendCursor()
    }

    private final class Draft: Sendable {
        let recorded = Mutex<Recorded?>(nil)
    }

    private let draft = Draft()
    private let offer: AppendOffer

    /// - Parameters:
    ///   - record: it has the frontier of the last epoch, which covers all input up to `mark`.
    ///   - due: microseconds of the monotonic clock.
    init(
        _ record: EpochRecord, due: Int64, after log: EpochLog, since mark: AppendCursor, by writer: any LogWriter,
        reads: @escaping @Sendable (_ topic: String) -> Bool
    ) {
        offer = AppendOffer(since: mark) {
            MonotonicClock.nanoseconds / 1_000 >= due
        } make: { [draft] all in
            let ends = all.filter { reads($0.key.topic) && $0.value > record.frontier[$0.key] }
            let count: Int64 = ends.reduce(0) { $0 + $1.value - record.frontier[$1.key] }
            // An epoch with a new tick cannot be recorded here, because the tick's time must be read first.
            guard (1...EpochClock.smallRecordsMax).contains(count), ends[SystemTopic.clock] == nil else { return nil }
            var record = record
            var log = log
            record.frontier.apply(ends)
            do throws(CoordinationError) {
                let append = try log.append(record)
                draft.recorded.withLock { $0 = Recorded(ends: ends, log: log, recordCount: append.count) }
                return append
            } catch {
                // The driver meets the same error when it records the epoch itself.
                return nil
            }
        }
        writer.offer(offer)
    }

    /// Ends the offer. Returns nil if the epoch was not recorded, and then it never will be.
    ///
    /// - Throws: `indefinite` if only reading the log again can tell.
    func withdraw() async throws(CoordinationError) -> Recorded? {
        let accepted: AppendOffer.Accepted?
        do throws(LogError) { accepted = try await offer.withdraw() } catch {
            throw CoordinationError(.indefinite, error.message)
        }
        guard let accepted, var recorded = draft.recorded.withLock({ $0.take() }) else { return nil }
        recorded.log.stored(at: accepted.firstOffset, count: recorded.recordCount)
        recorded.mark = accepted.mark
        return recorded
    }
}
