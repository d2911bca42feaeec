/// A *connector* reads or writes one kind of external system, such as Kafka. When a user creates a source or a sink,
/// the SQL compiler must check the options in `WITH (…)` without running the connector. So each connector describes
/// itself with this type: whether it can feed tables and sinks, which options it takes, and which combinations it
/// refuses.
///
/// The reference documentation is generated from the same descriptions. The code that runs a connector is a
/// `ConnectorKind`.
package struct ConnectorDescription: Sendable {
    package var name: String
    /// How tables use the connector, or nil if it cannot feed a table.
    package var source: Source?
    /// How sinks use the connector, or nil if it cannot accept changes.
    package var sink: Sink?
    /// The options that `CREATE CONNECTION` keeps: the address, TLS, and how to log in. The registry adds them to those
    /// of the source and the sink.
    package var connection: [ConnectorOption]
    /// Whether the connector may reach servers even if no option names one, so that using it needs the right to
    /// connect. The default is true, so that no connector escapes that check by accident.
    package var connects: Bool

    package init(
        name: String, connects: Bool = true, source: Source? = nil, sink: Sink? = nil,
        connection: [ConnectorOption] = []
    ) {
        self.connects = connects
        self.connection = connection
        self.name = name
        self.source = source
        self.sink = sink
    }

    /// The connector with these formats, as far as it has any.
    package func with(_ formats: [FormatDescription]) -> ConnectorDescription {
        var description = self
        if source?.hasFormat == true, !connection.isEmpty {
            description.connection +=
                formats.flatMap(\.options).filter { $0.name.hasPrefix("schema_registry") }.eachOnce
        }
        for option in connection + (connection.isEmpty ? [] : [.connection]) {
            let isIt: (ConnectorOption) -> Bool = { $0.name == option.name }
            if source?.options.contains(where: isIt) == false { description.source?.options.append(option) }
            if sink?.options.contains(where: isIt) == false { description.sink?.options.append(option) }
        }
        if source?.hasFormat == true { description.source?.formats = formats.filter { $0.output?.connector == nil } }
        if sink?.hasFormat == true {
            let formats: [FormatDescription] = formats.filter { $0.output?.connector ?? name == name }
            description.sink?.options.append(.format(among: formats.filter { $0.output != nil }))
            description.sink?.options += formats.flatMap { $0.output?.options ?? [] }.eachOnce
            description.sink?.formats = formats
        }
        return description
    }

    package struct Source: Sendable {
        /// One line for the reference.
        package var help: String
        /// The options that only this connector has.
        package var options: [ConnectorOption]
        /// Where its records can be. The first is the default.
        package var storages: [Storage]
        /// Whether clients push its records and insert rows. Otherwise a task of the connector appends them.
        package var isPushed: Bool
        /// Whether it moves bytes, which a format reads. Its tables then have the options of all formats.
        package var hasFormat: Bool
        /// Whether it copies the declared columns of another system's table, and can do that again.
        package var copiesTables: Bool
        /// Whether it begins with a backlog, and reports when it has caught up. Its tables are stale until then.
        package var hasLoadPhase: Bool
        /// The formats that it may have. The registry fills this in.
        package var formats: [FormatDescription] = []
        /// The options that name a column which the connector fills itself.
        package var columnOptions: [String]
        /// The columns of its tables, depending on their options. nil if each table declares its own.
        package var columns: (@Sendable (_ options: [String: String]) -> FixedColumns)?
        /// Fills in options that follow from the table's name, and refuses options that cannot be combined.
        package var complete:
            (@Sendable (_ options: inout [String: String], _ table: String) throws(OptionProblem) -> Void)?
        /// Refuses options that do not go with the table's columns.
        package var check: (@Sendable (TableSchema) throws(OptionProblem) -> Void)?
        /// What `CREATE` tells its client, such as that records may come twice.
        package var notice: (@Sendable (TableSchema) -> String?)?

        package init(
            help: String, options: [ConnectorOption] = [], storages: [Storage] = [.stored], isPushed: Bool = false,
            hasFormat: Bool = true, copiesTables: Bool = false, hasLoadPhase: Bool = false,
            columnOptions: [String] = [],
            columns: (@Sendable ([String: String]) -> FixedColumns)? = nil,
            complete: (@Sendable (inout [String: String], String) throws(OptionProblem) -> Void)? = nil,
            check: (@Sendable (TableSchema) throws(OptionProblem) -> Void)? = nil,
            notice: (@Sendable (TableSchema) -> String?)? = nil
        ) {
            (self.notice, self.copiesTables) = (notice, copiesTables)
            self.hasLoadPhase = hasLoadPhase
            self.help = help
            self.options = options
            self.storages = storages
            self.isPushed = isPushed
            self.hasFormat = hasFormat
            self.columnOptions = columnOptions
            self.columns = columns
            self.complete = complete
            self.check = check
        }

        /// All options of a table. If the connector has an option with the same name as a common one, its own is used.
        package var allOptions: [ConnectorOption] {
            (ConnectorOption.common + formatOptions).filter { option in
                !options.contains { $0.name == option.name }
            } + options
        }

        /// The options that say how its records are read.
        package var formatOptions: [ConnectorOption] {
            hasFormat ? [.format(among: formats)] + ConnectorOption.reading + formats.flatMap(\.options).eachOnce : []
        }
    }

    package struct Sink: Sendable {
        /// One line for the reference.
        package var help: String
        package var options: [ConnectorOption]
        /// Whether it moves bytes, which a format writes. The registry then adds the option `format`.
        package var hasFormat: Bool
        /// The formats that the node knows. The registry fills this in.
        package var formats: [FormatDescription] = []
        /// Refuses options that cannot be combined.
        package var check: (@Sendable (_ options: [String: String]) throws(OptionProblem) -> Void)?
        /// Refuses options that do not go with the columns and the key of the sink's input.
        package var checkColumns:
            (@Sendable ([String: String], [ColumnSchema], _ key: [Int]) throws(OptionProblem) -> Void)?
        /// What `CREATE` tells its client, such as that rows may arrive twice.
        package var notice: (@Sendable (_ options: [String: String]) -> String?)?

        package init(
            help: String, options: [ConnectorOption] = [], hasFormat: Bool = true,
            check: (@Sendable ([String: String]) throws(OptionProblem) -> Void)? = nil,
            checkColumns: (@Sendable ([String: String], [ColumnSchema], [Int]) throws(OptionProblem) -> Void)? = nil,
            notice: (@Sendable ([String: String]) -> String?)? = nil
        ) {
            self.checkColumns = checkColumns
            self.notice = notice
            self.hasFormat = hasFormat
            self.help = help
            self.options = options
            self.check = check
        }
    }

    /// Where a table's records are kept.
    package enum Storage: String, Sendable {
        /// The records are stored in the event log.
        case stored
        /// Outside the log. They are computed or read again for each replay.
        case virtual
    }

    /// The columns that all tables of this connector have, whatever they declare.
    package struct FixedColumns: Sendable {
        /// The owner of these columns for an error, such as `the generator's bid`.
        package var owner: String
        package var columns: [ColumnSchema]

        package init(owner: String, columns: [ColumnSchema]) {
            self.owner = owner
            self.columns = columns
        }
    }
}

extension [ConnectorOption] {
    /// Formats may share options.
    fileprivate var eachOnce: [ConnectorOption] {
        var names: Set<String> = []
        return filter { names.insert($0.name).inserted }
    }
}

/// Options that cannot be combined, or a missing one.
package struct OptionProblem: Error, Sendable, Hashable {
    package var message: String
    package var hint: String?
    /// The wrong option, if it was given.
    package var option: String?

    package init(_ message: String, hint: String? = nil, option: String? = nil) {
        self.message = message
        self.hint = hint
        self.option = option
    }
}
