internal import Actors
internal import Cluster
internal import Log

/// Decides when a snapshot begins, and whether it is whole or adds to the ones before. It is pure and has no clock of
/// its own.
///
/// A snapshot begins with an epoch, so without input there is none. One follows the other.
struct SnapshotClock: Sendable {
    /// The next epoch has one, because the relations have changed.
    var isDue = false
    /// An operator waits for one.
    var isWanted = false
    /// A join or a drain waits for one.
    var isBeforeMove = false
    /// One of the files was found damaged, so nothing more is added to them.
    var isDamaged = false
    /// The epoch whose state is being written. nil if none is.
    private(set) var epoch: Epoch?
    /// The epochs whose files the newest snapshot needs, its own first.
    private(set) var files: [Epoch] = []
    /// About what a whole snapshot would take, and what the files have beyond that.
    private var bytes = (whole: 0, more: 0)
    private var next = Instant(microseconds: 0)
    /// When one may begin because of a change.
    private var soon = Instant(microseconds: 0)
    private var failures: Int64 = 0
    /// How many relations have come since the last one began.
    private var added: Int = 0

    /// So many files of a worker at most. A start reads them all.
    private static let filesMax = 64
    /// Microseconds after which another change has a snapshot of its own.
    private static let changeInterval: Int64 = 1_000_000
    /// Microseconds that a join may take to prepare. The next snapshot waits as long, because the node that joins reads
    /// this one.
    static let moveTime: Int64 = 30_000_000
    /// After failures, the interval grows up to 2 to the power of this many times.
    private static let delayMost: Int64 = 5

    /// A generation begins, and its workers have nothing written yet.
    mutating func begin(now: Instant, interval: Int64) { next = now + interval }

    /// A snapshot visits all relations. So it is due only once one in so many is new.
    private static let relationsPerChange: Int = 200

    /// New relations run. A start from an older snapshot would have to build them again.
    mutating func add(relations new: Int, among all: Int) {
        added += new
        if added * Self.relationsPerChange >= all { isDue = true }
    }

    /// What the step of an epoch does for a snapshot. nil for nothing.
    mutating func order(_ epoch: Epoch, now: Instant, interval: Int64) -> SnapshotOrder? {
        guard self.epoch == nil, isWanted || now >= next || isDue && now >= soon && failures == 0 else { return nil }
        self.epoch = epoch
        (isDue, isWanted) = (false, false)
        added = 0
        next = now + interval << min(failures, Self.delayMost)
        soon = now + Self.changeInterval
        // So that at most twice the state is written, and read by a start.
        if files.count >= Self.filesMax || bytes.more > bytes.whole || isDamaged { files = [] }
        isDamaged = false
        files.insert(epoch, at: 0)
        var order = SnapshotOrder(isWhole: files.count == 1)
        guard isBeforeMove else { return order }
        (order.isBeforeMove, isBeforeMove) = (true, false)
        next = max(next, now + Self.moveTime)
        return order
    }

    /// The snapshot is in the control log, with so many bytes. nil if it failed: then the next one is whole.
    mutating func end(bytes written: Int?, grown: Int) {
        epoch = nil
        guard let written else {
            failures += 1
            files = []
            return
        }
        failures = 0
        bytes = files.count == 1 ? (written, 0) : (bytes.whole + grown, bytes.more + written - grown)
    }
}
