// The input and the output of `SourceDecoder`, which turns the records of the log into a table's rows. `RawRecords` is
// a batch of undecoded bytes, and `RecordValues` holds values that were parsed already. `SourceBatch` is the result:
// the accepted rows, the refused records (*dead letters*), and their counts.

/// Consecutive records of one partition in memory: key 0, value 0, key 1, value 1, and so on, without gaps.
///
/// They are borrowed. Their lender says how long they are valid.
package struct RawRecords {
    package var bytes: UnsafeRawPointer
    /// For each record, two `Int32`: the lengths of its key and its value. −1 means that there is none.
    package var lengths: UnsafeRawPointer
    /// For each record, its place in its request. nil if the offset shows the order already.
    package var places: UnsafePointer<Int32>?
    package var count: Int
    package var firstOffset: Int64
    /// The append time, in microseconds since 1970. All records share it.
    package var appendTime: Int64

    package init(
        bytes: UnsafeRawPointer, lengths: UnsafeRawPointer, places: UnsafePointer<Int32>? = nil, count: Int,
        firstOffset: Int64, appendTime: Int64
    ) {
        self.bytes = bytes
        self.lengths = lengths
        self.places = places
        self.count = count
        self.firstOffset = firstOffset
        self.appendTime = appendTime
    }
}

/// What a table's parser has made of valid records: one row for each, with all declared columns.
package struct RecordValues: Sendable {
    package var columns: [Column]
    /// See ``SourceDecoder/unknownFields``.
    package var unknownFields: [String: Int64]

    package init(columns: [Column], unknownFields: [String: Int64]) {
        self.columns = columns
        self.unknownFields = unknownFields
    }
}

/// The result of decoding a batch for a table. Always, read = applied + late + skewed + malformed + skipped.
package struct SourceBatch: Sendable {
    /// The accepted records, with the columns ``TableSchema/sourceColumns``. There are weights only if there are
    /// tombstones.
    package var rows: Delta
    /// The refused records, with the columns ``TableSchema/deadLetterColumns``.
    package var dead: Delta
    package var read = 0
    package var applied = 0
    package var late = 0
    package var skewed = 0
    package var malformed = 0
    /// How many records do not belong to this table.
    package var skipped = 0
    /// Set if records truncate the table. It is then used instead of ``rows``, and has the same rows in several
    /// batches, with a batch for each truncation between them.
    package var parts: [Delta]?
}
