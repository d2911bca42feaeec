/// A table refuses a record as *late* if its event time is too far behind the records before it. But one partition of
/// the log may mix several senders, and a fast sender must not make a slow sender's records late. So this type tracks
/// the highest event time of each *origin*: a sequence of records that its sender keeps in order, such as a file.
/// ``SourceDecoder`` keeps one value for each partition, and snapshots store it.
///
/// The type also computes the partition's *watermark*, here called the *floor*: the time that all origins are taken to
/// have reached. A record is judged by its origin's highest time, or by the floor if that is higher.
///
/// Control entries in the log (*marks*, see ``RecordMarker``) name each record's origin, *announce* origins that must
/// be waited for, and raise the floor. The floor also follows the slowest announced origin. Until the first mark, all
/// records belong to one unnamed origin, whose highest time is the watermark.
///
/// No verdict depends on where batches begin and end. `Int64.min` stands for no time.
package struct Origins: Hashable, Sendable {
    private struct Entry: Hashable, Sendable {
        var id: UInt64
        var highest: Int64 = .min
        var isAnnounced: Bool = false
        var isIdle: Bool = false

        init(_ origin: Origin) { id = origin.id }

        /// The numbers in base 36, separated by colons.
        var text: String {
            "\(String(id, radix: 36)):\(String(highest, radix: 36)):\(isIdle ? 2 : isAnnounced ? 1 : 0)"
        }

        init?(_ text: Substring.UTF8View) {
            let parts: [Substring] = text.split(separator: UInt8(ascii: ":")).map(Substring.init)
            guard parts.count == 3, let id = UInt64(parts[0], radix: 36), let highest = Int64(parts[1], radix: 36)
            else {
                return nil
            }
            (self.id, self.highest, isAnnounced, isIdle) = (id, highest, parts[2] != "0", parts[2] == "2")
        }
    }

    /// The records that were accepted since the last mark of a floor.
    package struct Recent: Hashable, Sendable, Codable {
        /// The append time of the last.
        package var until: Int64
        /// Their least event time.
        package var least: Int64
    }

    /// The origin of the last record. Its entry in the list may be out of date.
    private var current: Entry = Entry(.unnamed)
    /// Whether records without a mark are of that origin, too.
    private var isRun: Bool = true
    /// The entries, in the order of their ids.
    private var entries: [Entry] = []
    private var hasAnnounced: Bool = false
    private var floor: Int64 = .min
    package private(set) var hasMarks: Bool = false
    package private(set) var recent: Recent?
    /// Whether its writer has no more records for this partition.
    package private(set) var hasEnded: Bool = false
    /// nil unless the table has ``TableSchema/timeRules``. It is an array of one element, because a ``RuleProgress``
    /// itself contains `Origins`, and a struct cannot contain itself.
    var progress: [RuleProgress]?
    /// Whether ``RecordMarker/loaded`` has come. Only a table that waits for that mark notes it.
    package internal(set) var isLoaded: Bool = false
    /// Set from a ``RecordMarker/hold`` on: the partition's watermark for operators, until the hold ends. No verdict
    /// depends on it.
    package internal(set) var heldWatermark: Int64?
    /// The append time of the last ``RecordMarker/copy``.
    var copyTime: Int64?

    /// Once there are this many origins, only announced origins are still added. Records of other origins are judged by
    /// the floor.
    package static let countMax: Int = 2048

    /// - Parameter highest: of the records before, none of which had a mark.
    package init(highest: Int64? = nil) { current.highest = highest ?? .min }

    /// No record is accepted any more that is more than the lateness behind this time.
    package var watermark: Int64? {
        let time: Int64 = hasMarks ? floor : current.highest
        return time == .min ? nil : time
    }

    package var count: Int { entries.count }

    /// The time by which the next record is judged.
    package var highest: Int64 { max(floor, current.highest) }

    /// The least time of the announced origins that are not idle. nil if there are none.
    package var awaited: Int64? { entries.lazy.filter { $0.isAnnounced && !$0.isIdle }.map(\.highest).min() }

    /// The watermark without the idle origins that have never had a record. nil if the partition has no other input.
    package var watermarkOfUsedOrigins: Int64? {
        guard !hasEnded else { return nil }
        guard hasEmptyOrigin else { return watermark ?? .min }
        return entries.lazy.filter { $0.isAnnounced && (!$0.isIdle || $0.highest > .min) }.map(\.highest).min()
            .map { max($0, floor) }
    }

    /// Whether an announced origin is idle, and has never had a record.
    package var hasEmptyOrigin: Bool { entries.contains { $0.isIdle && $0.highest == .min } }

    /// The origins that hold the watermark back, with their highest times. Without marks, that is the partition itself.
    package var awaitedOrigins: [(origin: Origin, highest: Int64)] {
        guard !hasEnded else { return [] }
        guard hasMarks else { return [(.unnamed, current.highest)] }
        let all: [Entry] = entries.filter { $0.id != current.id } + [current]
        // An idle origin holds it until a floor has passed that origin.
        return all.filter { $0.isAnnounced ? !$0.isIdle || $0.highest >= floor : $0.highest > floor }
            .map { (Origin(id: $0.id), $0.highest) }
    }

    package var lateMessage: String {
        hasMarks
            ? "the event time is more than the allowed lateness behind its origin, or behind the watermark"
            : "the event time is more than the allowed lateness behind its partition"
    }

    /// Records of the current origin were accepted.
    package mutating func accept(highest: Int64, least: Int64, appendTime: Int64) {
        current.highest = highest
        guard hasMarks else { return hasEnded = false }
        recent = Recent(until: appendTime, least: min(recent?.least ?? .max, least))
    }

    /// The writer of a table with a key has no more records. Such a table follows no origins, and no verdict depends on
    /// this.
    mutating func endWithoutOrigins() { hasEnded = true }

    /// The next records are judged by another column, whose watermark begins at this time. The origins stay.
    mutating func restart(at watermark: Int64?) {
        for place in entries.indices { entries[place].highest = .min }
        current.highest = hasMarks ? .min : watermark ?? .min
        floor = hasMarks ? watermark ?? .min : .min
        recent = nil
    }

    /// The next records have no mark.
    package mutating func passUnmarked() {
        if !isRun { turn(to: .unnamed, isRun: true) }
    }

    package mutating func apply(_ mark: RecordMarker) {
        if case .reach(_, let time) = mark {
            if !hasMarks { current.highest = max(current.highest, time) }
            return
        }
        if !hasMarks { (hasMarks, floor) = (true, current.highest) }
        switch mark {
        case .from(let origin): turn(to: origin, isRun: true)
        case .only(let origin): turn(to: origin, isRun: false)
        case .begin(let origin):
            let place: Int = place(of: origin.id)
            if !has(origin.id, at: place) { entries.insert(Entry(origin), at: place) }
            (entries[place].isAnnounced, entries[place].isIdle) = (true, false)
            if current.id == origin.id { (current.isAnnounced, current.isIdle) = (true, false) }
            (hasAnnounced, hasEnded) = (true, false)
        case .idle(let origin):
            let place: Int = place(of: origin.id)
            guard has(origin.id, at: place), entries[place].isAnnounced else { break }
            entries[place].isIdle = true
            if current.id == origin.id { current.isIdle = true }
        case .end(let origin):
            entries.removeAll { $0.id == origin.id }
            if current.id == origin.id { current = Entry(origin) }
            hasAnnounced = entries.contains { $0.isAnnounced }
            hasEnded = !hasAnnounced
        case .floor(_, let time):
            (floor, recent) = (max(floor, time), nil)
            entries.removeAll { [floor] in !$0.isAnnounced && $0.highest <= floor }
        case .reach, .truncate, .sweep, .erased, .passed, .loaded, .hold, .copy: break
        }
    }

    /// Lets the floor follow the announced origins. Call it after the marks of a key, and after records.
    package mutating func settle() {
        guard hasAnnounced else { return }
        if current.isAnnounced { store() }
        var least: Int64?
        for entry in entries where entry.isAnnounced { least = min(least ?? .max, entry.highest) }
        floor = max(floor, least ?? .min)
    }

    private mutating func turn(to origin: Origin, isRun: Bool) {
        (self.isRun, hasEnded) = (isRun, false)
        defer { current.isIdle = false }
        guard origin.id != current.id else { return }
        store()
        let place: Int = place(of: origin.id)
        current = has(origin.id, at: place) ? entries[place] : Entry(origin)
    }

    private mutating func store() {
        let place: Int = place(of: current.id)
        if has(current.id, at: place) {
            entries[place] = current
        } else if current.highest > floor, entries.count < Self.countMax {
            entries.insert(current, at: place)
        }
    }

    private func has(_ id: UInt64, at place: Int) -> Bool { place < entries.count && entries[place].id == id }

    private func place(of id: UInt64) -> Int {
        var (low, high): (Int, Int) = (0, entries.count)
        while low < high {
            let middle: Int = (low + high) / 2
            if entries[middle].id < id { low = middle + 1 } else { high = middle }
        }
        return low
    }
}

/// Reports and snapshots may have thousands of origins, so all entries are encoded as one text, the current one first.
extension Origins: Codable {
    private struct Stored: Codable {
        var origins: String
        var floor: Int64
        var recent: Recent?
        var isRun, hasMarks, hasEnded: Bool
        var progress: [RuleProgress]?
        var isLoaded: Bool?
        var heldWatermark, copyTime: Int64?
    }

    package func encode(to encoder: any Encoder) throws {
        let origins: String = ([current] + entries).map(\.text).joined(separator: " ")
        try Stored(
            origins: origins, floor: floor, recent: recent, isRun: isRun, hasMarks: hasMarks, hasEnded: hasEnded,
            progress: progress, isLoaded: isLoaded ? true : nil, heldWatermark: heldWatermark, copyTime: copyTime
        ).encode(to: encoder)
    }

    package init(from decoder: any Decoder) throws {
        let stored: Stored = try Stored(from: decoder)
        let texts: [Substring.UTF8View] = stored.origins.utf8.split(separator: 0x20)
        let all: [Entry] = texts.compactMap(Entry.init)
        guard let first: Entry = all.first, all.count == texts.count else {
            throw DecodingError.dataCorrupted(
                .init(codingPath: decoder.codingPath, debugDescription: "not a list of origins"))
        }
        self.init()
        (current, entries, hasAnnounced) = (first, Array(all.dropFirst()), all.contains { $0.isAnnounced })
        (floor, recent) = (stored.floor, stored.recent)
        progress = stored.progress
        isLoaded = stored.isLoaded == true
        heldWatermark = stored.heldWatermark
        copyTime = stored.copyTime
        (isRun, hasMarks, hasEnded) = (stored.isRun, stored.hasMarks, stored.hasEnded)
    }
}
