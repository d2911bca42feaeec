/// Describes one option that users can write in the `WITH (…)` of a table or sink: its name, its type, its default and
/// its help text. Statements are checked against these descriptions, and the reference documentation is generated from
/// them. The file also lists the options that many connectors share, and validates values by their ``OptionType``.
package struct ConnectorOption: Sendable {
    package var name: String
    package var type: OptionType
    /// One line for the reference.
    package var help: String
    /// The default as a user would write it. nil if there is none.
    package var standard: String?
    /// An example. The option is required if this is set.
    package var example: String?
    /// The name under which the table or sink stores the value. nil if there is a separate field for it.
    package var key: String?
    /// Whether tables of one topic may have different values.
    package var isOfTable: Bool
    /// Whether another value may give other rows, so that it needs a new version. That holds for every option that does
    /// not say otherwise with ``inPlace``.
    package private(set) var touchesRows: Bool = true

    package init(
        _ name: String, _ type: OptionType, _ help: String, standard: String? = nil, example: String? = nil,
        isOfTable: Bool = false
    ) {
        self.name = name
        self.type = type
        self.help = help
        self.standard = standard
        self.example = example
        self.isOfTable = isOfTable
        key = name
    }

    /// The same option, stored under another name or not at all.
    package func kept(as key: String?) -> ConnectorOption {
        var option = self
        option.key = key
        return option
    }

    /// Returns the option marked as changeable in place. That suits an option that changes neither the existing rows
    /// nor where they come from or go to.
    package var inPlace: ConnectorOption {
        var option: ConnectorOption = self
        option.touchesRows = false
        return option
    }

    /// With more partitions, the bookkeeping of an epoch costs too much.
    package static let partitionsMax = 1024

    static let standardIdleTimeout = "5 minutes"

    /// The options that every table has.
    package static let common: [ConnectorOption] = [
        ConnectorOption("connector", .text, "Where the records come from.", standard: "http").kept(as: nil),
        ConnectorOption(
            "topic", .text, "The topic's name. All tables of one topic need the same options.",
            standard: "the table's name"
        ).kept(as: nil),
        ConnectorOption(
            "partitions", .integer(1...Int64(partitionsMax)), "How many partitions a new topic gets."),
        ConnectorOption(
            "storage", .oneOf(["stored", "virtual"]),
            "Where records are kept: `stored` in the event log, or `virtual`, which means read or generated again for each replay."
        ),
        ConnectorOption(
            "retention", .interval(orNone: false),
            "How long the log keeps a record. Views keep what they have made of it. Without it, records stay for ever."
        ).inPlace,
        ConnectorOption(
            "archive", .boolean,
            "Whether its records also go to the [archive](archive.md). Then `retention` loses nothing.",
            standard: "false"
        ).inPlace,
        ConnectorOption(
            "archive_retention", .interval(orNone: false), "How long the archive keeps a record. Without it, for ever."
        ).inPlace,
        ConnectorOption(
            "archive_interval", .interval(orNone: false), "How long a record may wait for the archive.",
            standard: "10 minutes"
        ).inPlace,
        ConnectorOption(
            "dead_letters", .oneOf(["retention", "forever"]),
            "How long dead letters stay: as long as their records, or for ever. `ALTER TABLE … SET` changes it.",
            standard: "retention"
        ).inPlace.kept(as: nil),
        ConnectorOption(
            "event_time", .text,
            "The column with each record's time. It decides which records are late. Without it, no record is late. Upsert tables also accept late records."
        ).kept(as: nil),
        ConnectorOption(
            "lateness", .interval(orNone: false),
            "How far a record may be behind the highest time of its [origin](ideas.md#origins). A table with an `event_time` must state it."
        ).inPlace.kept(as: nil),
        ConnectorOption(
            "idle_timeout", .interval(orNone: true),
            "How long an origin may be silent before the watermark goes on without it. An [external table](#external-tables) can only have `none`.",
            standard: standardIdleTimeout
        ).inPlace,
        ConnectorOption(
            "skew", .interval(orNone: true),
            "How far a record's time may be ahead of the time when it is appended. Use `none` for synthetic times.",
            standard: "1 hour"
        ).inPlace.kept(as: nil),
        ConnectorOption(
            "newest_by", .text,
            "In an upsert table, the column that tells which row of a key is the newest. Without it, the last one is."
        ).kept(as: nil),
    ]

    /// The option `tasks`, for sources whose splits can be read in parallel.
    package static func tasks(standard: Int = 1) -> ConnectorOption {
        ConnectorOption(
            "tasks", .integer(1...64), "How many [tasks](#tasks) read it. They are spread over all nodes.",
            standard: "\(standard)"
        ).inPlace
    }

    static let connection: ConnectorOption = ConnectorOption(
        Connection.option, .text, "The [connection](#connections) that has the address and the way to log in.")

    /// How often a sink writes.
    package static func interval(_ standard: String) -> ConnectorOption {
        ConnectorOption(
            "interval", .interval(orNone: false),
            "The shortest time between two batches. Each batch has the net change.",
            standard: standard
        ).inPlace
    }

    /// The option `tasks`, for sinks whose target takes a batch from several writers.
    package static let sinkTasks: ConnectorOption = ConnectorOption(
        "tasks", .integer(1...64),
        "How many [nodes write](#sinks-on-several-nodes) at most, each the rows that it has.",
        standard: "1")

    /// The option that says what happens to a refused row, for sinks whose target can refuse single rows.
    package static let onError: ConnectorOption = ConnectorOption(
        "on_error", .oneOf(["retry", "skip"]),
        "What to do with a [row that the target refuses](#refused-rows). `skip` makes it a dead letter of the sink.",
        standard: "retry")

    /// The option that chooses one of these formats.
    package static func format(among formats: [FormatDescription]) -> ConnectorOption {
        ConnectorOption(
            "format", .oneOf(formats.map(\.name)), "The [format](#formats) of the records.",
            standard: FormatDescription.standardName)
    }

    /// The options that are detected from the text if they are not set.
    package static let reading: [ConnectorOption] = [
        ConnectorOption("header", .boolean, "CSV: whether the first line holds column names."),
        ConnectorOption("encoding", .encoding, "The encoding of the text, such as `latin1`."),
        ConnectorOption("decimal", .oneOf([".", ","]), "The decimal mark in numbers."),
        ConnectorOption("date_order", .oneOf(["dmy", "mdy"]), "Whether dates begin with the day or the month."),
        ConnectorOption(
            "time_unit", .oneOf(TimeUnit.allCases.map(\.rawValue)),
            "The unit of times that are written as numbers since 1970."),
    ]
}

/// The possible values of an option.
package enum OptionType: Sendable {
    /// A text that names no file, no secret and no server. Those have types of their own, which need rights.
    case text
    /// A server that the node connects to.
    case address
    /// Files or a folder of the node.
    case path
    /// A text, or `file:PATH` for that of a file.
    case textOrFile
    case oneOf([String])
    case integer(ClosedRange<Int64>)
    case number(ClosedRange<Double>)
    case boolean
    case interval(orNone: Bool)
    /// A timestamp, or microseconds since 1970.
    case timestamp
    case delimiter, quote, encoding
    /// Where a secret is: `file:PATH` or `env:NAME`. Statements are stored and shown, so they must not hold secrets.
    case secret

    /// Statements may only use environment variables whose names begin with this.
    package static let secretVariablePrefix = "DATAPRISM_SECRET_"

    /// What the value must be, if it is not valid. For example: `one of json, csv`.
    package func refusal(of value: String) -> String? {
        switch self {
        case .text, .address, .path, .textOrFile: value.isEmpty ? "a text that is not empty" : nil
        case .oneOf(let allowed): allowed.contains(value) ? nil : "one of \(allowed.joined(separator: ", "))"
        case .integer(let range):
            if let number = Int64(value), range.contains(number) {
                nil
            } else if range.upperBound == .max {
                "an integer of at least \(range.lowerBound)"
            } else {
                "an integer from \(range.lowerBound) to \(range.upperBound)"
            }
        case .number(let range):
            if let number = Double(value), range.contains(number) {
                nil
            } else {
                "a number from \(Int64(range.lowerBound)) to \(Int64(range.upperBound))"
            }
        case .boolean: value == "true" || value == "false" ? nil : "true or false"
        case .interval(let orNone):
            if Self.microseconds(value) != nil || orNone && value == "none" {
                nil
            } else if let days = Self.days(ofMonths: value) {
                "in days or shorter units, because months and years differ in length: write '\(days) days'"
            } else {
                orNone ? "an interval such as '1 hour', or 'none'" : "an interval such as '5 seconds'"
            }
        case .timestamp: Self.time(value) == nil ? "a timestamp or microseconds since 1970" : nil
        case .delimiter: ReadingOptions.delimiter(value) == nil ? "one character, such as ';', or 'tab'" : nil
        case .quote: ReadingOptions.quote(value) == nil ? "'\"', '''' or 'none'" : nil
        case .encoding:
            TextEncoding(value) == nil ? "an encoding, such as 'utf-8', 'latin1', 'windows-1252' or 'utf-16'" : nil
        case .secret:
            if value.hasPrefix("file:/") || value.hasPrefix("env:" + Self.secretVariablePrefix) {
                nil
            } else {
                "where the secret is: 'file:/PATH' or 'env:\(Self.secretVariablePrefix)NAME'"
            }
        }
    }

    /// The values to choose from. Empty for other types.
    package var choices: [String] {
        if case .oneOf(let allowed) = self { allowed } else { [] }
    }

    /// The length of an interval without months. nil if the text is not one, or if it is negative.
    package static func microseconds(_ text: String) -> Int64? {
        guard case .interval(let interval) = datum(text, .interval), interval.months == 0 else { return nil }
        let days = Int64(interval.days).multipliedReportingOverflow(by: Timestamp.microsecondsPerDay)
        let total = days.partialValue.addingReportingOverflow(interval.microseconds)
        // This is far below the range of Int64, so that sums with times of day do not overflow.
        guard !days.overflow, !total.overflow, total.partialValue >= 0, total.partialValue < 1 << 60 else { return nil }
        return total.partialValue
    }

    /// For an interval with months, returns a number of days that is never shorter than the interval. Returns nil for
    /// other texts.
    private static func days(ofMonths text: String) -> Int? {
        guard case .interval(let interval) = datum(text, .interval), interval.months > 0 else { return nil }
        let rest = (Double(interval.microseconds) / Double(Timestamp.microsecondsPerDay)).rounded(.up)
        return Int(interval.months) / 12 * 366 + Int(interval.months) % 12 * 31 + Int(interval.days) + Int(rest)
    }

    /// Microseconds since 1970, from such a number or from a timestamp.
    package static func time(_ text: String) -> Int64? {
        if let value = Int64(text) { return value }
        guard case .timestamp(let value) = datum(text, .timestamp) else { return nil }
        return value
    }

    private static func datum(_ text: String, _ type: DataType) -> Datum? {
        do throws(RowError) {
            return try TextFormat.parse(text, as: type)
        } catch {
            return nil
        }
    }
}
