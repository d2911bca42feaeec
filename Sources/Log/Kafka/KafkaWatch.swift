internal import Synchronization

/// A node wants to process new records as soon as another process has committed them to the log in Kafka. This class
/// finds that moment by polling the partitions' end offsets, and then wakes the callers that wait for the log to
/// change, the *watchers*. It runs on the thread of ``KafkaTail``, which reads the writers' reports.
///
/// A writer reports the offsets of its records before it commits them. The watch then asks for the ends of those
/// partitions until the ends are beyond the records. Other systems may write to the log's topics without a report, so
/// the watch also checks all known partitions from time to time.
// SAFETY: the tail's thread alone calls it.
final class KafkaWatch: @unchecked Sendable {
    private let metadataClient: KafkaConsumer
    /// See ``KafkaLog/noteFound(_:last:)``.
    private weak var log: KafkaLog?
    private var lastEnds: [TopicPartition: Int64] = [:]
    /// Reported offsets that cannot be read yet.
    private var awaited: [TopicPartition: Int64] = [:]
    /// The ends that were found for the awaited partitions, until the log is told.
    private var found: [TopicPartition: Int64] = [:]
    private var wait = KafkaWatch.shortest
    private var failures = 0
    private var awaitedSince: ContinuousClock.Instant = .now
    private var nextLook = ContinuousClock.now
    private var nextLookAround = ContinuousClock.now
    private var quietSince = ContinuousClock.now

    private static let shortest = Duration.milliseconds(1)
    private static let longest = Duration.milliseconds(50)
    /// After this many failed requests for end offsets, the watch stops waiting for the reported offsets.
    private static let failuresMax = 20
    /// How long the tail listens for notices while no offset is awaited.
    private static let idle = Duration.milliseconds(250)
    /// The longest pause between two checks of all partitions. The pause grows while no end moves.
    private static let quiet = Duration.seconds(1)

    init(_ log: KafkaLog) {
        self.log = log
        metadataClient = log.metadataClient
    }

    /// Takes newly reported appends, and asks the brokers if that is due. Returns how long the tail should listen for
    /// more notices.
    func look(_ appended: [TopicPartition: Int64]) -> Duration {
        if !appended.isEmpty {
            quietSince = .now
            if awaited.isEmpty { awaitedSince = .now }
            awaited.merge(appended) { max($0, $1) }
            // The commit has still to come.
            wait = Self.shortest
            nextLook = min(max(nextLook, awaitedSince + wait * 2), .now + wait * 2)
        }
        if .now >= nextLookAround {
            lookAround()
            nextLookAround = .now + min(max((.now - quietSince) / 10, Self.idle), Self.quiet)
        }
        guard !awaited.isEmpty else { return min(max(.zero, nextLookAround - .now), Self.idle) + Self.shortest }
        guard .now >= nextLook else { return Self.shortest }
        do throws(LogError) {
            let ends = try metadataClient.findOffsets(Array(awaited.keys), at: .end)

            found.merge(ends) { $1 }
            awaited = awaited.filter { (ends[$0.key] ?? 0) < $0.value }
            // The ends are passed on together, because a part of an append is of no use. But an open transaction may
            // hold one partition back for long, so that wait is limited.
            if awaited.isEmpty || .now - awaitedSince > Self.shortest * 8 {
                log?.noteFound(exchange(&found, with: [:]), last: &lastEnds)
            }
            failures = 0
        } catch {
            // Brokers may be out of reach, or a topic may be gone. The watchers then check for themselves.
            failures += 1
            if failures == Self.failuresMax {
                (awaited, failures) = ([:], 0)
                log?.noteFound(nil, last: &lastEnds)
            }
        }
        nextLook = .now + wait
        wait = min(wait * 2, Self.longest)
        return awaited.isEmpty ? Self.idle : Self.shortest
    }

    /// Finds ends that others have moved without a report.
    private func lookAround() {
        do throws(LogError) {
            let ends: [TopicPartition: Int64] = try metadataClient.findOffsets(log?.knownPartitions ?? [], at: .end)
            if ends != lastEnds { quietSince = .now }
            log?.noteFound(ends, last: &lastEnds)
            if lastEnds.count > ends.count { lastEnds = lastEnds.filter { ends[$0.key] != nil } }
        } catch {
            // One of the topics may be gone. The watchers then check for themselves.
            log?.noteFound(nil, last: &lastEnds)
        }
    }
}
