internal import Synchronization

/// Tells watchers of the log when appends can be read. It runs on the tail's thread.
///
/// An append reports where its records are before it is committed. So this asks for the ends of those partitions until
/// they are beyond the records. Other systems may also write to the log's topics without a report. A look from time to
/// time finds that.
// SAFETY: the tail's thread alone calls it.
final class KafkaWatch: @unchecked Sendable {
    private let asker: KafkaConsumer
    private let watchers: Watchers
    /// The partitions whose ends somebody has requested.
    private let known: @Sendable () -> [TopicPartition]
    private var lastEnds: [TopicPartition: Int64] = [:]
    /// Reported offsets that cannot be read yet.
    private var awaited: [TopicPartition: Int64] = [:]
    private var wait = KafkaWatch.shortest
    private var failures = 0
    private var nextLook = ContinuousClock.now
    private var nextLookAround = ContinuousClock.now

    private static let shortest = Duration.milliseconds(1)
    private static let longest = Duration.milliseconds(50)
    /// After this many failed looks, it stops waiting.
    private static let failuresMax = 20
    /// How long to listen while it waits for nothing.
    private static let idle = Duration.milliseconds(100)

    init(_ asker: KafkaConsumer, _ watchers: Watchers, known: @escaping @Sendable () -> [TopicPartition]) {
        self.asker = asker
        self.watchers = watchers
        self.known = known
    }

    /// - Returns: how long to listen for more.
    func look(_ appended: [TopicPartition: Int64]) -> Duration {
        if !appended.isEmpty {
            awaited.merge(appended) { max($0, $1) }
            (wait, nextLook) = (Self.shortest, .now)
        }
        guard !awaited.isEmpty else {
            if .now >= nextLookAround {
                lookAround()
                nextLookAround = .now + Self.idle
            }
            return max(.zero, nextLookAround - .now) + Self.shortest
        }
        guard .now >= nextLook else { return Self.shortest }
        do throws(LogError) {
            let ends = try asker.findOffsets(Array(awaited.keys), at: .end)
            let before = awaited.count
            awaited = awaited.filter { (ends[$0.key] ?? 0) < $0.value }
            if awaited.count < before { watchers.yield() }
            failures = 0
        } catch {
            // Brokers may be out of reach, or a topic may be gone. The watchers then check for themselves.
            failures += 1
            if failures == Self.failuresMax {
                (awaited, failures) = ([:], 0)
                watchers.yield()
            }
        }
        nextLook = .now + wait
        wait = min(wait * 2, Self.longest)
        return awaited.isEmpty ? Self.idle : Self.shortest
    }

    /// Finds ends that others have moved without a report.
    private func lookAround() {
        do throws(LogError) {
            let ends = try asker.findOffsets(known(), at: .end)
            guard ends != lastEnds else { return }
            lastEnds = ends
        } catch {
            // One of the topics may be gone. The watchers then check for themselves.
        }
        watchers.yield()
    }
}
