internal import Dataflow
package import Log
package import Reading

/// The unit in which a source appends what it has read from an external system: records for one or more of its tables,
/// together with the *positions* that say how far the input has now been read. All of it is appended or none, so a
/// restart neither loses nor repeats records, and no view or query sees a part of a batch. A connector fills a batch,
/// and passes it to its ``SourceTask``.
///
/// A *split* is one part of the input, such as a file. An *origin* labels the records of one ordered split, so that
/// their event times are judged apart from those of other splits.
package struct TaskBatch: Sendable {
    struct Part: Sendable {
        let topic: String
        let records: RecordSet
        /// The partition to append to. If it is nil, the records' keys decide or, without a key, the task's number.
        let partition: Int?
        var origin: Origin?
        var isMark: Bool = false
        /// If this is set, it replaces `records`.
        var packed: PackedRecords?
    }

    private(set) var parts: [Part] = []
    /// The positions to set, by name. A value of nil removes the position.
    private(set) var positions: [String: [UInt8]?] = [:]
    /// The size of the records and the positions.
    package private(set) var bytes: Int = 0

    package init() {}

    package var isEmpty: Bool { parts.isEmpty && positions.isEmpty }

    /// Adds records in the form that the log holds. Their order stays.
    ///
    /// If the table has a key, that decides each record's partition. Otherwise the `origin` does: name one for each
    /// split that is in order, so that splits do not make each other late. `partition` overrules the origin's.
    package mutating func add(
        _ records: RecordSet, to table: FedTable, from origin: Origin? = nil, partition: Int? = nil
    ) {
        guard records.count > 0 else { return }
        let place: Int? = partition ?? origin?.partition(among: table.partitionCount)
        let isKeyed: Bool = !table.schema.primaryKey.isEmpty
        parts.append(
            Part(topic: table.schema.topic, records: records, partition: isKeyed ? nil : place, origin: origin))
        bytes += records.bytes.count
    }

    /// The same as ``add(_:to:from:partition:)``, but the caller's thread finds the partitions of the keys.
    package mutating func place(_ records: RecordSet, in table: FedTable) {
        guard !table.schema.primaryKey.isEmpty, records.count > 0 else { return add(records, to: table) }
        let placed: PlacedRecords = KeyPlacement.place(records, of: table.schema, partitionCount: table.partitionCount)
        for (partition, set) in zip(placed.partitions, placed.sets) {
            parts.append(Part(topic: table.schema.topic, records: set, partition: partition))
        }
        bytes += records.bytes.count
    }

    /// Adds a dead letter, which tells users that some input was refused and why. `record` is the input that could not
    /// be read, if there is any.
    package mutating func refuse(_ record: [UInt8] = [], because reason: String, in table: FedTable) {
        var refusal: [UInt8] = []
        record.withUnsafeBytes { RefusedRecord.append($0, because: reason, to: &refusal) }
        add(RecordSet(bytes: refusal, lengths: [.init(key: -1, value: Int32(refusal.count))]), to: table)
    }

    /// Says that an origin begins, is idle or has ended: `.begin`, `.idle` or `.end`. An origin that has begun holds
    /// back the watermark until one of the other two comes. See also ``SourceTask/announce(_:in:partitions:)``.
    package mutating func mark(
        _ mark: (Origin) -> RecordMarker, _ origin: Origin, in table: FedTable, partition: Int? = nil
    ) {
        guard OriginMarkers(table.schema).announces else { return }
        let place: Int = partition ?? origin.partition(among: table.partitionCount)
        add(marks: RecordSet(marks: [mark(origin)]), to: table.schema.topic, partition: place)
    }

    /// Removes the rows of a table with a key that no record has touched since its partitions had these ends
    /// (``SourceTask/ends(of:)``). After a source has copied a whole table again, these are the rows that no longer
    /// exist.
    package mutating func sweep(_ table: FedTable, below ends: [Int64]) {
        for (partition, end) in ends.enumerated() where end > 0 {
            add(marks: RecordSet(marks: [.sweep(below: end)]), to: table.schema.topic, partition: partition)
        }
    }

    mutating func add(marks: RecordSet, to topic: String, partition: Int) {
        parts.append(Part(topic: topic, records: marks, partition: partition, isMark: true))
    }

    /// Adds records to the given partition, whatever keys they have.
    package mutating func add(placed records: RecordSet, to topic: String, partition: Int) {
        guard records.count > 0 else { return }
        parts.append(Part(topic: topic, records: records, partition: partition))
        bytes += records.bytes.count
    }

    /// Adds packed records, which may wait on disk, to a settled partition.
    package mutating func add(placed records: PackedRecords, to topic: String, partition: Int) {
        parts.append(Part(topic: topic, records: RecordSet(), partition: partition, packed: records))
        bytes += records.byteCount
    }

    /// Sets the position of a split. It should name the identity of what it points into, such as a server's id.
    ///
    /// Names are the source's own, so it may keep other things under them, too, such as ids that it has seen. A value
    /// has less than 1 MB. All positions are in the memory of each task: remove those that are no longer needed, with
    /// nil.
    package mutating func set(_ name: String, to position: [UInt8]?) {
        positions[name] = .some(position)
        bytes += name.utf8.count + (position?.count ?? 0)
    }

    /// Adds what comes after this batch.
    package mutating func append(_ next: TaskBatch) {
        parts += next.parts
        positions.merge(next.positions) { $1 }
        bytes += next.bytes
    }
}
