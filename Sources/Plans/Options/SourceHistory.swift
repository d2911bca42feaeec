/// A live input such as Kafka often has only recent events, while the older ones lie in files. With the option
/// `history_path`, a source loads those files first, and then goes on with the live input. This type declares the
/// `history_…` options, parses them, and refuses combinations that cannot work or could count an event twice. See
/// docs/history-then-live.md.
package struct SourceHistory: Sendable {
    /// A path or a pattern of the node's files, or an address that begins with `s3://`.
    package let path: String
    /// The event time at which the files end and the live input takes over (the *seam*), in microseconds since 1970.
    /// nil for a table with a primary key, which needs no seam.
    package let until: Int64?
    /// nil if the ending of each file's name decides.
    package let format: String?

    package static let pathOption: String = "history_path"
    package static let untilOption: String = "history_until"
    package static let connectionOption: String = "history_connection"
    private static let formatOption: String = "history_format"
    /// A source gets the options of its history's connection under names that begin with this prefix.
    package static let connectionPrefix: String = "history_connection."

    package static let options: [ConnectorOption] = [
        ConnectorOption(
            pathOption, .path,
            "Files that are [loaded first](history-then-live.md), in any order. It may be a pattern, and may begin with `s3://`."
        ).inPlace,
        ConnectorOption(
            untilOption, .timestamp,
            "Events before this time come from `history_path`, and all others from the live input."
        ).inPlace,
        ConnectorOption(
            formatOption, .oneOf(["json", "csv", "parquet", "avro", "debezium"]),
            "The format of the history's files. By default, the ending of each name decides, or else it is `json`."
        ).inPlace,
        ConnectorOption(connectionOption, .text, "The connection to the bucket of `history_path`.").inPlace,
    ]

    /// nil if the table has no history.
    package init?(of table: TableSchema) {
        guard let path = table.options[Self.pathOption] else { return nil }
        self.path = path
        format = table.options[Self.formatOption]
        until = table.options[Self.untilOption].flatMap { Self.time($0, in: table) }
    }

    package var isInBucket: Bool { Self.isInBucket(path) }

    /// Whether an option of the type `path` names a place in a bucket, and so no file of the node.
    package static func namesBucket(_ option: ConnectorOption, _ value: String) -> Bool {
        option.name == pathOption && isInBucket(value)
    }

    private static func isInBucket(_ path: String) -> Bool { path.hasPrefix("s3://") }

    /// Reads a time as the table's event time is read, so that an offset counts only for `timestamptz`.
    private static func time(_ text: String, in table: TableSchema) -> Int64? {
        guard let eventTime = table.eventTime else { return nil }
        do throws(RowError) {
            switch try TextFormat.parse(text, as: table.columns[eventTime.column].type) {
            case .timestamp(let time), .timestamptz(let time): return time
            default: return nil
            }
        } catch {
            return nil
        }
    }

    /// Refuses options of a history that do not go with each other or with the table.
    package static func check(_ table: TableSchema) throws(OptionProblem) {
        guard let history = SourceHistory(of: table) else {
            guard let stray = options.first(where: { table.options[$0.name] != nil }) else { return }
            throw OptionProblem("option \"\(stray.name)\" needs option \"\(pathOption)\"", option: stray.name)
        }
        guard !table.isExternal, table.options["mode"] != "document" else {
            throw OptionProblem(
                "option \"\(pathOption)\" needs a source that appends its records to the log",
                hint: "Leave out \(table.isExternal ? "storage = 'virtual'" : "mode = 'document'").", option: pathOption
            )
        }
        guard table.rules.allowsHistory else {
            throw OptionProblem(
                "option \"\(pathOption)\" needs a topic that was created by 0.7.0 or later",
                hint: "Upgrade all nodes, and create the source with a new topic.", option: pathOption)
        }
        if table.options[connectionOption] != nil, !history.isInBucket {
            throw OptionProblem(
                "option \"\(connectionOption)\" is for a bucket, but \"\(history.path)\" does not begin with s3://",
                option: connectionOption)
        }
        try history.checkSeam(of: table)
    }

    private func checkSeam(of table: TableSchema) throws(OptionProblem) {
        let stated: String? = table.options[Self.untilOption]
        guard table.primaryKey.isEmpty else {
            guard stated != nil else { return }
            throw OptionProblem(
                "a table with a primary key needs no option \"\(Self.untilOption)\"",
                hint: "Leave it out. Live records replace and delete the rows of the files by their keys.",
                option: Self.untilOption)
        }
        guard table.eventTime != nil else {
            throw OptionProblem(
                "option \"\(Self.pathOption)\" needs an event_time or a primary key, so that no event counts twice",
                option: Self.pathOption)
        }
        guard let stated else {
            throw OptionProblem(
                "option \"\(Self.pathOption)\" needs option \"\(Self.untilOption)\"",
                hint:
                    "Name a time before which the files are complete, and from which the live input is: history_until = '2026-03-01'.",
                option: Self.pathOption)
        }
        guard until == nil else { return }
        throw OptionProblem(
            "option \"\(Self.untilOption)\" is \"\(stated)\", but must be a time such as '2026-03-01 00:00'",
            option: Self.untilOption)
    }
}
