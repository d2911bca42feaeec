package import Dataflow
package import Log
package import Reading

/// Labels a source's records with the file or the external partition that they come from, which is called their
/// *origin*.
///
/// A table refuses a record as late if its event time is too far behind the times seen so far. If a source read today's
/// file before yesterday's, all of yesterday's records would be late. With the labels (*markers* or *marks*), the table
/// tracks event times for each origin separately. Further markers say that an origin begins, is idle or has ended.
///
/// The markers go into the records' keys. Records stay unchanged if the table has a primary key, or was created by a
/// version of Dataprism that did not read markers. The extension below makes and recognises records with markers,
/// including the marker that truncates a table.
package struct OriginMarkers {
    private let isMarking: Bool
    /// Whether the table cares when origins begin, are idle and end.
    package let announces: Bool
    /// By partition, the marks that wait for the next record.
    private var waiting: [Int: [RecordMarker]] = [:]

    /// More marks than this are a record of their own, so that no record gets too large.
    private static let marksMax: Int = 100

    package init(_ table: TableSchema) {
        isMarking = table.rules.readsMarkers && table.primaryKey.isEmpty
        announces = isMarking && table.eventTime != nil
    }

    /// Announces an origin. Do this for all of them before any record of their partition.
    package mutating func begin(_ origin: Origin, in partition: Int) { add(.begin(origin), to: partition) }

    /// An announced origin was read to its present end, and has been silent for the table's `idle_timeout`.
    package mutating func idle(_ origin: Origin, in partition: Int) { add(.idle(origin), to: partition) }

    package mutating func end(_ origin: Origin, in partition: Int) { add(.end(origin), to: partition) }

    private mutating func add(_ mark: RecordMarker, to partition: Int) {
        if announces { waiting[partition, default: []].append(mark) }
    }

    /// The key that ``marked(_:from:in:)`` would give the next value. A reader that puts it there itself saves a copy
    /// of all records. Empty if other marks wait, or none is needed.
    package func nextKey(of origin: Origin, in partition: Int) -> [UInt8] {
        isMarking && waiting[partition] == nil ? RecordMarker.key([.from(origin)]) : []
    }

    /// The next records of an origin, as they are to be appended.
    package mutating func marked(_ records: RecordSet, from origin: Origin, in partition: Int) -> RecordSet {
        guard isMarking, let first: RecordSet.Lengths = records.lengths.first else { return records }
        let marks: [RecordMarker] = (waiting.removeValue(forKey: partition) ?? []) + [.from(origin)]
        let key: [UInt8] = RecordMarker.key(marks)
        guard first.key < 0, first.value >= 0, marks.count <= Self.marksMax else {
            return RecordSet(joining: [RecordSet(marks: marks), records])
        }
        var lengths: [RecordSet.Lengths] = records.lengths
        lengths[0].key = Int32(key.count)
        return RecordSet(bytes: key + records.bytes, lengths: lengths)
    }

    /// The marks that still wait, as one record for each partition.
    package mutating func takeRest() -> [(partition: Int, records: RecordSet)] {
        defer { waiting = [:] }
        return waiting.sorted { $0.key < $1.key }.map { ($0.key, RecordSet(marks: $0.value)) }
    }
}

extension RecordSet {
    /// One record that has only these marks.
    package init(marks: [RecordMarker]) {
        self.init()
        append(key: RecordMarker.key(marks), value: nil)
    }

    /// Returns these records, which a client has pushed, each labelled with its entry in `origins` unless that is nil.
    package func marked(only origins: [Origin?]) -> RecordSet {
        var marked: RecordSet = RecordSet()
        var (last, mark): (Origin?, [UInt8]) = (nil, [])
        forEachRecord { key, value in
            guard let origin: Origin = origins[marked.count], value != nil else {
                return marked.append(key: key, value: value)
            }
            if origin != last { (last, mark) = (origin, RecordMarker.key([.only(origin)])) }
            mark.withUnsafeBytes { marked.append(key: $0, value: value) }
        }
        return marked
    }

    /// Whether a record truncates its table.
    package var hasTruncation: Bool {
        guard lengths.contains(Self.truncation.lengths[0]) else { return false }
        var isFound: Bool = false
        forEachRecord { isFound = isFound || Self.isTruncation($0, $1) }
        return isFound
    }

    private static let truncation: RecordSet = RecordSet(marks: [.truncate])

    static func isTruncation(_ key: UnsafeRawBufferPointer?, _ value: UnsafeRawBufferPointer?) -> Bool {
        value == nil && key?.elementsEqual(truncation.bytes) == true
    }

    package func forEachRecord(_ body: (_ key: UnsafeRawBufferPointer?, _ value: UnsafeRawBufferPointer?) -> Void) {
        bytes.withUnsafeBytes { all in
            var position: Int = 0
            func take(_ length: Int32) -> UnsafeRawBufferPointer? {
                guard length >= 0 else { return nil }
                defer { position += Int(length) }
                return UnsafeRawBufferPointer(rebasing: all[position..<position + Int(length)])
            }
            for length in lengths { body(take(length.key), take(length.value)) }
        }
    }
}
