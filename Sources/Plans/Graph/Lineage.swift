// Altering a table creates a new version of its definition, but the records in the log stay as they were written. This
// file has the types that connect a new version to its past. `Lineage` says how to read the old records.
// `ColumnChanges` carries what an ALTER statement says about the columns. `Inheritance` says which saved state of the
// old table or view the new version can reuse.

/// The history that a later version of a table needs in order to read the records that were written under earlier
/// versions: where each column came from, which columns were renamed, converted or dropped, and which schema applied to
/// which records.
package struct Lineage: Hashable, Sendable, Codable {
    /// The previous version of the table.
    package var predecessor: RelationID
    /// For each column, the predecessor's column that it comes from. nil for one that was added.
    package var origins: [Int?] = []
    /// The columns whose values may differ from those of their origins.
    package var converted: [Int] = []
    /// The present names of the predecessor's columns that were renamed.
    package var renamed: [String: String] = [:]
    package var fields: Fields = Fields()
    /// Names that mean something else in old records, so a new column must not read them there.
    package var retired: [String] = []
    /// For the ``retired`` names that were added and dropped again, how often that has happened. nil for none.
    package var repeatedDrops: [String: Int]?
    /// Oldest first. Later records are read by the table's own columns.
    package var schemaVersions: [SchemaVersion] = []
    /// The types that the key had at first. They still choose a record's partition. nil if they are the same.
    package var keyTypes: [DataType]?
    /// The name by which the log's markers know the column of the event time. nil if that is the column's present name.
    package var timeName: String?
    /// The id and the column names of the table's first version. All versions allocate the numbers of serial columns
    /// under these, so that the numbering continues.
    package var first: RelationID?
    package var firstNames: [String: String]?
    /// Stores ``succession`` in an array of one element, which keeps it on the heap.
    var successions: [Succession]?

    private enum CodingKeys: String, CodingKey {
        case predecessor, origins, converted, renamed, fields, retired, repeatedDrops
        case schemaVersions = "eras"
        case keyTypes, timeName, first, firstNames, successions
    }

    /// How the fields of a record find their columns.
    package struct Fields: Hashable, Sendable, Codable {
        /// For other names that a field may have, the name of the column.
        package var aliases: [String: String] = [:]
        /// For CSV in the log: the column of each field of a line, or an empty text. nil if they are all columns in
        /// their order. Otherwise new records name their fields.
        package var ofLines: [String]?

        package init() {}
    }

    /// A stretch of old records that is parsed with the columns of its time, and then converted to the present columns.
    package struct SchemaVersion: Hashable, Sendable, Codable {
        package var columns: [ColumnSchema]
        package var fields: Fields
        /// For each column of the table, its value over ``columns``.
        package var values: [Expression]
        /// For each partition, the offset at which this schema version ends. It is nil until the node that drives the
        /// pipeline has looked the offsets up.
        package var ends: [Int: Int64]?
        /// Whether the unknown fields of its records are counted, also under older reading rules. nil for no.
        package var countsFields: Bool?

        package init(columns: [ColumnSchema], fields: Fields, values: [Expression]) {
            (self.columns, self.fields, self.values) = (columns, fields, values)
        }
    }

    package init(predecessor: RelationID) { self.predecessor = predecessor }
}

/// What a statement says about the next version of a table that its definition cannot say.
package struct ColumnChanges: Sendable {
    /// For each column, the old one that it comes from. nil for one that is added.
    package var origins: [Int?]
    /// For each listed column, its value in the existing rows, as an expression over the old columns.
    package var values: [Int: Expression] = [:]

    package init(origins: [Int?]) { self.origins = origins }
}

/// The state that a new version may take from a snapshot of the one before it, if the log no longer has the records.
package struct Inheritance: Hashable, Sendable, Codable {
    package var from: RelationID
    /// The ``Relation/sequence`` of the relation `from`.
    package var sequence: Int64
    /// For the number of each operator that the new version needs, the number of the former operator that did the same.
    package var operators: [Int: Int] = [:]
    /// For a table with a key. nil if its rows cannot be taken.
    package var rows: Rows?
    /// Whether a table has the same event time as its previous version.
    package var keepsTimes: Bool = false
    /// For a table whose event time has changed: whether it still judges the former version's records by that version's
    /// rules. nil for no.
    package var keepsTimeRules: Bool?
    /// For a table, each of its ``TableSchema/sourceColumns`` over the former ones. nil if they cannot be converted.
    package var values: [Expression]?
    /// For a view: the former operators whose state has another shape than their successors need. nil if there are
    /// none.
    package var conversions: [StateConversion]?
    /// If the two versions agree only up to a start: no snapshot beyond these offsets counts. nil if any does.
    package var limits: [StartOffsets]?
    /// For each of a table's ``TableSchema/sourceColumns``, the former column that has the same values, or nil for a
    /// column that is new or converted. It is only set if both versions accept the same records, with the same key and
    /// the same watermarks, until the new one first serves.
    package var sameColumns: [Int?]?
    /// Stores ``terms`` in an array of one element, which keeps them on the heap.
    var twinTerms: [EquivalenceTerms]?

    package struct Rows: Hashable, Sendable, Codable {
        /// The column types of the previous version's upsert operator.
        package var types: [DataType]
        package var key: [Int]
        /// Each of the ``TableSchema/sourceColumns``, over the former ones.
        package var values: [Expression]
        /// The names of the columns that must be checked for NULL, by place.
        package var required: [Int: String] = [:]

        package init(types: [DataType], key: [Int], values: [Expression]) {
            (self.types, self.key, self.values) = (types, key, values)
        }
    }

    package init(from id: RelationID, sequence: Int64) {
        from = id
        self.sequence = sequence
    }
}

extension TableSchema {
    /// The table that reads the records of a schema version.
    package func reading(_ schemaVersion: Lineage.SchemaVersion) -> TableSchema {
        var table: TableSchema = present
        table.columns = schemaVersion.columns
        table.eventTime = nil
        table.timeRules = nil
        // A tombstone has either a generated key or what that is made of.
        let inputs: [Int] = inputs(of: primaryKey).subtracting(primaryKey).flatMap { schemaVersion.values[$0].columns }
        for column in inputs { table.columns[column].isNullable = true }
        if hasGeneratedKey { table.hasNullKeys = true }
        table.primaryKey = Set(primaryKey.flatMap { schemaVersion.values[$0].columns } + inputs).sorted()
        for column in table.primaryKey { table.columns[column].isTolerant = nil }
        table.lineage?.fields = schemaVersion.fields
        return table
    }

    /// The offset at which the schema version of this record ends, or its rule for event times. Records on both sides
    /// of that offset are never decoded together.
    package func endOfSchemaVersion(at offset: Int64, in partition: Int) -> Int64 {
        let end: Int64 = lineage?.schemaVersions.lazy.compactMap { $0.ends?[partition] }.first { $0 > offset } ?? .max
        return timeRules == nil ? end : min(end, endOfTimeRule(at: offset, in: partition))
    }
}
