internal import Actors
internal import Log

/// A statement such as `ALTER TABLE` may check a table's records and then change the rules that validate them. No
/// unchecked record may be processed in between. So the statement takes a "hold": the driver (the node that decides how
/// far each step of the pipeline reads) stops reading the table's topic at a fixed offset, where the old rules end.
/// This type is the driver's list of these holds.
///
/// A holder calls ``begin(_:topics:)``, and renews the hold until a change of the catalog takes it over with
/// ``bind(_:to:)``. A hold that is neither renewed nor bound expires. Writers go on meanwhile, and their records wait
/// in the log.
///
/// The limit of a hold is fixed only by the driver's poll for input, so no epoch can have gone beyond that limit.
struct InputHolds {
    /// A change of the catalog that the driver is deciding.
    struct Change: Equatable, Sendable {
        /// Tells two changes apart that follow the same version.
        private let number: UInt64 = .random(in: .min ... .max)
        /// The catalog version that the change follows, if the change switches versions of relations. Otherwise nil.
        let switchesAfter: Int64?

        init(_ request: ChangeRequest) { switchesAfter = request.operations.switchVersions ? request.after : nil }
    }

    private struct Hold {
        /// The held topics, by their names in frontiers.
        let topics: Set<String>
        /// The offsets at which reading stops. This is nil until the driver's next poll for input.
        var limit: Frontier?
        var expires: ContinuousClock.Instant
        /// The change that is being made under the hold. Until that change ends, the hold lasts even if its holder
        /// goes.
        var change: Change?
        let fixed = AsyncSignal()
    }

    /// How long a hold lasts unless its holder renews it.
    static let lease: Duration = .seconds(10)

    private var holds: [UInt64: Hold] = [:]

    var isEmpty: Bool { holds.isEmpty }

    /// The holders whose limits the next poll for input fixes.
    var unfixed: [UInt64] { holds.filter { $0.value.limit == nil }.map(\.key) }

    func has(_ holder: UInt64) -> Bool { holds[holder] != nil }

    /// Whether the hold lasts, and no other driver has gone beyond its limit meanwhile.
    func isIntact(_ holder: UInt64, at frontier: Frontier) -> Bool {
        holds[holder].map { $0.limit?.covers(frontier.part(of: $0.topics)) == true } ?? false
    }

    func limit(of holder: UInt64) -> Frontier? { holds[holder]?.limit }

    /// Begins a hold. The returned signal is notified when the hold's limit is fixed.
    mutating func begin(_ holder: UInt64, topics: Set<String>) -> AsyncSignal {
        let hold = Hold(topics: topics, expires: .now + Self.lease)
        holds[holder] = hold
        return hold.fixed
    }

    mutating func renew(_ holder: UInt64) { holds[holder]?.expires = .now + Self.lease }

    mutating func end(_ holder: UInt64) {
        if holds[holder]?.change == nil { holds[holder] = nil }
    }

    mutating func bind(_ holder: UInt64, to change: Change) { holds[holder]?.change = change }

    /// The limit at which a change holds a topic. nil if it does not.
    func limit(of topic: String, for change: Change) -> Frontier? {
        holds.values.first { $0.change == change && $0.topics.contains(topic) }?.limit
    }

    mutating func endAll(of change: Change) { holds = holds.filter { $0.value.change != change } }

    /// Ends the holds of the version switches before `version`, so that input need not wait for their sinks. Call this
    /// only while no switch is under way.
    mutating func endSwitches(before version: Int64) {
        holds = holds.filter { $0.value.change?.switchesAfter ?? version >= version }
    }

    /// Cuts the ends that a poll has found back to the holds' limits, and fixes the limits of the `new` holds.
    ///
    /// - Parameter covered: the frontier of the last epoch. `ends` may leave out the partitions that have no more than
    ///   that.
    mutating func apply(to ends: inout [TopicPartition: Int64], covered: Frontier, fixing new: [UInt64]) {
        let now: ContinuousClock.Instant = .now
        holds = holds.filter { $0.value.change != nil || $0.value.expires > now }
        for hold in holds.values {
            guard let limit: Frontier = hold.limit else { continue }
            for (partition, end) in ends where hold.topics.contains(partition.topic) {
                ends[partition] = min(end, limit[partition])
            }
        }
        for holder in new {
            guard let hold: Hold = holds[holder] else { continue }
            holds[holder]?.limit = covered.merging(Frontier(ends)).part(of: hold.topics)
            hold.fixed.notify()
        }
    }
}
