// The stored definitions of a column (`ColumnSchema`) and of a table (`TableSchema`). The SQL compiler makes them, the
// catalog keeps them, and the decoders follow them to turn records into rows.

/// A declared column of a table, or a column of a view.
package struct ColumnSchema: Hashable, Sendable, Codable {
    package var name: String
    package var type: DataType
    /// Applied to values that are assigned; for an array, to its elements.
    package var modifier: TypeModifier?
    package var isNullable: Bool
    /// The value if a record or an INSERT does not give one. now() is the record's append time.
    package var defaultValue: Expression?
    /// A default that is random. Only INSERT and COPY use it: they draw the value, and store it in the record.
    package var drawnDefault: Expression?
    /// `GENERATED ALWAYS AS`: its value over the table's other columns.
    package var generated: Expression?
    /// For an answer's column of a type of PostgreSQL's catalogue, such as `oid` or `name[]`: the OID of that type, or
    /// of its elements. ``type`` then only holds the values. It is never stored.
    package var alias: UInt32?
    /// For an answer's column that is a relation's column as it is. It is never stored.
    package var origin: Origin?
    /// How statements number the rows that have no value here. nil if they do not.
    package var identity: Identity?
    /// Set for a column of a ``Lineage/SchemaVersion`` that was added later. A field that does not fit it counts as
    /// missing.
    package var isTolerant: Bool?

    /// The table column that a value comes from, identified as in `pg_attribute`.
    package struct Origin: Hashable, Sendable {
        package let relation: UInt32
        package let number: Int16

        package init(relation: UInt32, number: Int16) { (self.relation, self.number) = (relation, number) }
    }

    package struct Identity: Hashable, Sendable, Codable {
        package enum Kind: String, Sendable, Codable { case serial, byDefault, always }

        package var kind: Kind
        package var start: Int64 = 1
        /// The step between two numbers, which is always positive.
        package var step: Int64 = 1

        package init(_ kind: Kind) { self.kind = kind }
    }

    package init(
        name: String, type: DataType, modifier: TypeModifier? = nil, isNullable: Bool = true,
        defaultValue: Expression? = nil
    ) {
        self.defaultValue = defaultValue
        self.name = name
        self.type = type
        self.modifier = modifier
        self.isNullable = isNullable
    }

    /// `numeric(precision, scale)`.
    package var numeric: NumericModifier? {
        if case .numeric(let modifier) = modifier { modifier } else { nil }
    }

    /// The type as SQL writes it: `numeric(10,2)`, `character varying(5)[]`.
    package var typeName: String { TypeModifier.describe(type, modifier) }

    private enum CodingKeys: String, CodingKey {
        case name, type, modifier, isNullable, defaultValue, drawnDefault, identity, generated, isTolerant
        /// The key that the first versions of Dataprism stored instead of a modifier.
        case numeric
    }

    package init(from decoder: any Decoder) throws {
        let container = try decoder.container(keyedBy: CodingKeys.self)
        name = try container.decode(String.self, forKey: .name)
        type = try container.decode(DataType.self, forKey: .type)
        isNullable = try container.decode(Bool.self, forKey: .isNullable)
        modifier = try container.decodeIfPresent(TypeModifier.self, forKey: .modifier)
        defaultValue = try container.decodeIfPresent(Expression.self, forKey: .defaultValue)
        drawnDefault = try container.decodeIfPresent(Expression.self, forKey: .drawnDefault)
        generated = try container.decodeIfPresent(Expression.self, forKey: .generated)
        identity = try container.decodeIfPresent(Identity.self, forKey: .identity)
        isTolerant = try container.decodeIfPresent(Bool.self, forKey: .isTolerant)
        if let numeric = try container.decodeIfPresent(NumericModifier.self, forKey: .numeric) {
            modifier = .numeric(numeric)
        }
    }

    package func encode(to encoder: any Encoder) throws {
        var container = encoder.container(keyedBy: CodingKeys.self)
        try container.encode(name, forKey: .name)
        try container.encode(type, forKey: .type)
        try container.encode(isNullable, forKey: .isNullable)
        try container.encodeIfPresent(modifier, forKey: .modifier)
        try container.encodeIfPresent(defaultValue, forKey: .defaultValue)
        try container.encodeIfPresent(drawnDefault, forKey: .drawnDefault)
        try container.encodeIfPresent(identity, forKey: .identity)
        try container.encodeIfPresent(generated, forKey: .generated)
        try container.encodeIfPresent(isTolerant, forKey: .isTolerant)
    }
}

/// The definition of a table, which says how the records of its topic become rows: the connector and the format, the
/// columns, the primary key and the event time. The SQL compiler makes it from CREATE TABLE or CREATE SOURCE.
package struct TableSchema: Hashable, Sendable, Codable {
    /// The name that the table was created with. Dead letters show it, so it never changes.
    package var name: String
    /// nil if the id is that name.
    private var ownID: RelationID?
    package var id: RelationID {
        get { ownID ?? RelationID(name) }
        set { ownID = newValue.rawValue == name ? nil : newValue }
    }
    /// The topic that has the records; several tables may read one.
    package var topic: String
    package var columns: [ColumnSchema]
    /// Columns of the primary key. If there are any, the table is an upsert table.
    package var primaryKey: [Int]
    package var eventTime: EventTime?
    /// The form in which the log holds its records. They may arrive in another format (``formatName``).
    package var format: Format
    /// The connector's name and options, as in `WITH (…)`, except those that have a field here.
    package var connector: String
    package var options: [String: String]
    /// The number of the rules that turn text into values (``ReadingRules``). Tables that use the first rules have
    /// none.
    private var readingRules: Int?
    package var rules: ReadingRules {
        get { ReadingRules(stored: readingRules) }
        set { readingRules = newValue.stored }
    }
    /// Whether the table's rows have a last column, `_place`, with each record's position in the request that brought
    /// it; nil means no. The column exists if one request can go to several partitions, except in tables created by the
    /// first versions of Dataprism. A table that captures a database's changes has the column too. There it holds the
    /// number of the row's transaction in the order of commits.
    package var hasPlaces: Bool?
    /// Whether its source says in the log when the first load is complete; nil means no.
    package var hasLoadPhase: Bool?
    /// Whether the key's columns may be NULL, as after `UNIQUE NULLS NOT DISTINCT`; nil means no.
    package var hasNullKeys: Bool?
    /// The corrections of the table's history, the oldest first. nil if it has never had any.
    package var amendments: [Amendment]?
    /// nil for the first version of a table.
    package var lineage: Lineage?
    /// The rules that judge the event times of its records, the oldest first. nil while ``eventTime`` has judged them
    /// all.
    package var timeRules: [TimeRule]?
    /// The lateness that the operators behind it were planned with. nil if that is the lateness of ``eventTime``.
    package var formerLateness: Int64?
    /// How the catalog uses the table. It is set only in the copy that the table's source gets, and is never stored.
    package var use: SourceUse?
    /// The name for the statements that its source suggests.
    package var currentName: String { use?.newName ?? name }

    package enum Format: String, Hashable, Sendable, Codable {
        /// Each record is one JSON object.
        case json
        /// Each record is one line of comma-separated values, with the columns in declared order.
        case csv
        /// The connector gives columns directly (virtual generator topics).
        case native
    }

    /// The rules for a record's event time. Both bounds depend only on the earlier records of the partition.
    package struct EventTime: Hashable, Sendable, Codable {
        /// The timestamp column.
        package var column: Int
        /// Microseconds: a record is late if its time is more than this below the highest one accepted before it.
        package var lateness: Int64
        /// Microseconds: a record is refused if its time is more than this after its append time; nil for no bound.
        package var skew: Int64?

        package init(column: Int, lateness: Int64, skew: Int64?) {
            self.column = column
            self.lateness = lateness
            self.skew = skew
        }

        /// Records below this time are late, once `highest` was seen.
        @inline(__always)
        package func earliest(after highest: Int64) -> Int64 {
            let (limit, overflow) = highest.subtractingReportingOverflow(lateness)
            return overflow ? .min : limit
        }
    }

    package init(
        name: String, topic: String, columns: [ColumnSchema], primaryKey: [Int] = [], eventTime: EventTime? = nil,
        format: Format, connector: String, options: [String: String] = [:], rules: ReadingRules = .first
    ) {
        self.name = name
        self.topic = topic
        self.columns = columns
        self.primaryKey = primaryKey
        self.eventTime = eventTime
        self.format = format
        self.connector = connector
        self.options = options
        self.rules = rules
    }

    /// The table as it reads records that are appended now.
    package var present: TableSchema {
        guard lineage?.schemaVersions.isEmpty == false else { return self }
        var table: TableSchema = self
        table.lineage?.schemaVersions = []
        return table
    }

    /// How long a record is kept, in the log or in the archive, in microseconds. nil for ever.
    package var retention: Int64? {
        options[isArchived ? "archive_retention" : "retention"].flatMap(OptionType.microseconds)
    }

    package var isArchived: Bool { options["archive"] == "true" }

    /// Its event time, if records can be late. Upsert tables take records of any age.
    package var lateTime: EventTime? { primaryKey.isEmpty ? eventTime : nil }

    /// After so many microseconds without a record, an origin no longer holds back the watermark.
    package var idleTimeout: Int64 {
        OptionType.microseconds(options["idle_timeout"] ?? ConnectorOption.standardIdleTimeout) ?? .max
    }

    /// The most that a record of this append time raises the highest event time to. An event that is ahead must not
    /// make correct events late.
    package func highestTimeMax(at appendTime: Int64) -> Int64 {
        rules.capsHighestTime && eventTime?.skew != nil ? appendTime : .max
    }

    /// The columns that every source has after the declared ones.
    package static let metadataColumns = [
        ColumnSchema(name: "_partition", type: .integer, isNullable: false),
        ColumnSchema(name: "_offset", type: .bigint, isNullable: false),
        ColumnSchema(name: "_append_time", type: .timestamp, isNullable: false),
    ]

    /// Whether joins as of a time wait for the end of its first load. Only a table with a key has versions to wait for.
    package var waitsForLoad: Bool { hasLoadPhase == true && !primaryKey.isEmpty }

    /// Whether its places number the transactions of a database. Only captured tables have both places and a first
    /// load.
    package var hasCommitOrder: Bool { hasPlaces == true && hasLoadPhase == true }

    /// Captured tables with the same connector and the same text here share one stream of changes. nil for a polled
    /// table.
    package var databaseStream: String? {
        guard options["cursor"] == nil else { return nil }
        return options[Connection.option]
            ?? ["host", "port", "database", "user", "publication"].map { options[$0] ?? "" }.joined(separator: "/")
            + (options["slot"].map { "/" + $0 } ?? "")
    }

    /// The columns of a source that say in which order its records came.
    package var arrivalColumns: [Int] {
        let (partition, offset, time) = (columns.count, columns.count + 1, columns.count + 2)
        if options["partitions"] == "1", !hasCommitOrder { return [offset] }
        // In a virtual generator topic, offset and partition give the event's number.
        if connector == "generator", options["storage"] != "stored" { return [offset, partition] }
        return [time] + (hasPlaces == true ? [time + 1] : []) + [partition, offset]
    }

    /// The columns of a source's rows: the declared ones, then ``metadataColumns``, then the one that ``hasPlaces``
    /// adds.
    package var sourceColumns: [ColumnSchema] {
        let place = ColumnSchema(name: "_place", type: .integer, isNullable: false)
        return columns + Self.metadataColumns + (hasPlaces == true ? [place] : [])
    }

    /// The columns of every table's dead letters, `<topic>.dead`: what was refused and why.
    package static let deadLetterColumns = [
        ColumnSchema(name: "_partition", type: .integer, isNullable: false),
        ColumnSchema(name: "_offset", type: .bigint, isNullable: false),
        ColumnSchema(name: "_append_time", type: .timestamp, isNullable: false),
        /// The table that refused the record.
        ColumnSchema(name: "source", type: .text, isNullable: false),
        /// `malformed`, `skew` or `late`.
        ColumnSchema(name: "reason", type: .text, isNullable: false),
        ColumnSchema(name: "message", type: .text, isNullable: false),
        /// The record's bytes as text: invalid UTF-8 is replaced, and only the first 4 KiB are kept.
        ColumnSchema(name: "record", type: .text),
    ]

    /// The columns of a view's dead letters, `<view>.dead`: rows that could not be evaluated.
    package static let rowErrorColumns = [
        /// PostgreSQL's SQLSTATE.
        ColumnSchema(name: "code", type: .text, isNullable: false),
        ColumnSchema(name: "message", type: .text, isNullable: false),
        /// The operator's input row, as PostgreSQL prints a row.
        ColumnSchema(name: "input", type: .text, isNullable: false),
    ]
}
