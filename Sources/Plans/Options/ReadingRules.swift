/// Views are sometimes computed again from the stored records (a *replay*), and must then get the same rows as before.
/// So an upgrade of Dataprism must not change how an existing table parses its records, not even to fix a bug.
///
/// Each change to parsing therefore becomes a new numbered version of the *reading rules*, which this type represents.
/// A table keeps the version that it was created with. Each version includes the changes of all earlier versions.
///
/// Only this type compares versions. Other code asks for a behaviour by name, such as ``isLenient``. To change how
/// records are read, add a version, make it ``newest``, and add a property for each behaviour that differs.
package struct ReadingRules: Hashable, Sendable {
    private let number: Int

    private init(_ number: Int) { self.number = number }

    /// The rules of a stored table. A table with the first rules stores no number.
    init(stored: Int?) { number = stored ?? Self.first.number }

    /// The number that a table stores, or nil for the first rules.
    var stored: Int? { self == .first ? nil : number }

    package static let first = ReadingRules(1)
    package static let lenient = ReadingRules(2)
    package static let messages = ReadingRules(3)
    package static let origins = ReadingRules(4)
    package static let exact = ReadingRules(5)
    package static let signedZeros = ReadingRules(6)
    package static let unambiguous = ReadingRules(7)

    /// The rules that a new table gets, unless a member of the cluster does not know them yet.
    package static let newest: ReadingRules = .unambiguous

    /// These rules, or the newest rules that Dataprism 0.6.0 knows if those are older.
    package var knownToPreviousRelease: ReadingRules { includes(.signedZeros) ? .signedZeros : self }

    /// The rules for files whose stored positions were counted without the changes of ``exact``.
    package var beforeExactFiles: ReadingRules { includes(.origins) ? .origins : self }

    private func includes(_ version: ReadingRules) -> Bool { number >= version.number }
}

extension ReadingRules: Encodable {
    /// Encodes the plain number, which is part of the hash that the archive stores with each segment.
    package func encode(to encoder: any Encoder) throws {
        var container = encoder.singleValueContainer()
        try container.encode(number)
    }
}

// MARK: - What version 2 changed

extension ReadingRules {
    /// Whether the table reads what people and spreadsheets write: it finds the layout and the encoding of its
    /// input, converts values of other types, and matches names in any case. Otherwise a JSON value must have the
    /// type of its column, a field must have the exact name, and a CSV record must have the columns in order.
    package var isLenient: Bool { includes(.lenient) }

    /// Whether a table that bounds the skew of its event times counts no event time as later than its append time.
    package var capsHighestTime: Bool { includes(.lenient) }

    /// Whether the position of a file source is JSON, and not the plain lines of the first release.
    package var storesPositionsAsJSON: Bool { includes(.lenient) }
}

// MARK: - What version 3 changed

extension ReadingRules {
    /// Whether Debezium's encodings of times and numbers are decoded.
    package var decodesDebeziumValues: Bool { includes(.messages) }

    /// Whether the Kafka headers that are not text are escaped.
    package var escapesBinaryHeaders: Bool { includes(.messages) }

    /// Whether a JSON or CSV message that begins with the prefix of a schema registry is recognized as such.
    package var recognizesRegistryPrefix: Bool { includes(.messages) }

    /// Whether a message's key is read as a CSV record if the primary key has several columns.
    package var readsCSVKeys: Bool { includes(.messages) }
}

// MARK: - What version 4 changed

extension ReadingRules {
    /// Whether the key of a record can be a marker that names the record's origin or truncates the table.
    package var readsMarkers: Bool { includes(.origins) }

    /// Whether a row may leave out values, which then stay as they were in the previous row with that key.
    package var keepsUnchangedColumns: Bool { includes(.origins) }

    /// Whether a date without a year is misread, so that its hour is taken for the year.
    package var takesHourForYear: Bool { !includes(.origins) }
}

// MARK: - What version 5 changed

extension ReadingRules {
    /// Whether folder names of the form `name=value` give values to columns.
    package var readsFolderValues: Bool { includes(.exact) }

    /// Whether a hole in a text file is skipped. Truncating a file that a program still writes leaves such a hole.
    package var skipsHolesInFiles: Bool { includes(.exact) }

    /// Whether the text between two JSON documents of a file counts as a part of the second document.
    package var joinsGapsBetweenDocuments: Bool { includes(.exact) }

    /// Whether the fingerprints of files use the hash XXH3.
    package var hashesFilesWithXXH3: Bool { includes(.exact) }

    /// Whether a blank line in a CSV file can be a row of NULLs.
    package var readsNullRowsInCSV: Bool { includes(.exact) }

    /// Whether the branches of Avro's unions stay apart, and whether Protobuf's fields keep their presence.
    package var keepsBranchesApart: Bool { includes(.exact) }

    /// Whether the JSON value `null` in a database's column stays apart from SQL's NULL.
    package var keepsJSONNull: Bool { includes(.exact) }

    /// Whether an MQTT table with neither a primary key nor message ids refuses topic filters that overlap.
    package var refusesOverlappingFilters: Bool { includes(.exact) }

    /// Whether a copy of a PostgreSQL table without a primary key takes the table's replica identity as its key.
    package var usesPostgresIdentityAsKey: Bool { includes(.exact) }
}

// MARK: - What version 6 changed

extension ReadingRules {
    /// Whether a zero in a JSON array of floats keeps its sign.
    package var keepsNegativeZero: Bool { includes(.signedZeros) }
}

// MARK: - What version 7 changed

extension ReadingRules {
    /// Whether the table refuses what earlier rules guess or pass over, such as a number whose unit of time is
    /// unclear, a record that fills no column or misspells a column's name, or a record that is too large once it
    /// is decoded.
    package var refusesAmbiguousInput: Bool { includes(.unambiguous) }

    /// Whether a definition that could lose or delay rows unnoticed is an error. The tables of earlier releases were
    /// accepted without these checks, and must go on running.
    package var refusesUnsafeDefinitions: Bool { includes(.unambiguous) }

    /// Whether MySQL's zero dates become NULL if the table has no option `zero_dates`.
    package var nullsZeroDatesByDefault: Bool { !includes(.unambiguous) }

    /// Whether a declared column `_deleted` is an ordinary column, and not the marker of a deletion.
    package var readsDeletedAsColumn: Bool { includes(.unambiguous) }

    /// Whether a CSV header may span two rows, and may match the column names that `describe` makes up for long,
    /// repeated and missing titles.
    package var infersCSVHeaders: Bool { includes(.unambiguous) }

    /// Whether a refused Kafka record removes the row that it would have replaced.
    package var removesOutdatedRows: Bool { includes(.unambiguous) }

    /// Whether one followed file counts as one sequence of records, so that the watermark moves with each record.
    package var readsFollowedFileAsOneSequence: Bool { includes(.unambiguous) }

    /// Whether the rows of a database have a higher limit on their size than other records.
    package var allowsLargeDatabaseRows: Bool { includes(.unambiguous) }

    /// Whether a source chose the types of its columns by the current mapping of a database's own types.
    package var findsDatabaseTypes: Bool { includes(.unambiguous) }

    /// Whether a copy of a MySQL table without a primary key takes the columns that identify a row as its key.
    package var usesMySQLIdentityAsKey: Bool { includes(.unambiguous) }

    /// Whether every version of the table has counted the fields that match no column.
    package var alwaysCountsUnknownFields: Bool { includes(.unambiguous) }

    /// Whether the table may read a history from files before its live records.
    package var allowsHistory: Bool { includes(.unambiguous) }

    /// Whether the nodes of release 0.6.0 do not know these rules. See ``knownToPreviousRelease``.
    package var needsSafeDefaults: Bool { includes(.unambiguous) }
}
