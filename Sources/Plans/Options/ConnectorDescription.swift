/// Describes a kind of connector for statements and for the reference. The code that runs it is in `Actors/Connector`.
package struct ConnectorDescription: Sendable {
    package var name: String
    /// Its use for tables. nil if it cannot feed any.
    package var source: Source?
    /// Its use for sinks. nil if it cannot accept changes.
    package var sink: Sink?

    package init(name: String, source: Source? = nil, sink: Sink? = nil) {
        self.name = name
        self.source = source
        self.sink = sink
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
        /// Whether its records are JSON or CSV. It then also has the options in ``ConnectorOption/text``.
        package var isText: Bool
        /// The columns of its tables, depending on their options. nil if each table declares its own.
        package var columns: (@Sendable (_ options: [String: String]) -> FixedColumns)?
        /// Fills in options that follow from the table's name, and refuses options that cannot be combined.
        package var complete:
            (@Sendable (_ options: inout [String: String], _ table: String) throws(OptionProblem) -> Void)?
        /// Refuses options that do not go with the table's columns.
        package var check: (@Sendable (TableSchema) throws(OptionProblem) -> Void)?

        package init(
            help: String, options: [ConnectorOption] = [], storages: [Storage] = [.stored], isPushed: Bool = false,
            isText: Bool = true, columns: (@Sendable ([String: String]) -> FixedColumns)? = nil,
            complete: (@Sendable (inout [String: String], String) throws(OptionProblem) -> Void)? = nil,
            check: (@Sendable (TableSchema) throws(OptionProblem) -> Void)? = nil
        ) {
            self.help = help
            self.options = options
            self.storages = storages
            self.isPushed = isPushed
            self.isText = isText
            self.columns = columns
            self.complete = complete
            self.check = check
        }

        /// All options of a table. If the connector has an option with the same name as a common one, its own is used.
        package var allOptions: [ConnectorOption] {
            (ConnectorOption.common + (isText ? ConnectorOption.text : [])).filter { option in
                !options.contains { $0.name == option.name }
            } + options
        }
    }

    package struct Sink: Sendable {
        /// One line for the reference.
        package var help: String
        package var options: [ConnectorOption]
        /// Refuses options that cannot be combined.
        package var check: (@Sendable (_ options: [String: String]) throws(OptionProblem) -> Void)?

        package init(
            help: String, options: [ConnectorOption] = [],
            check: (@Sendable ([String: String]) throws(OptionProblem) -> Void)? = nil
        ) {
            self.help = help
            self.options = options
            self.check = check
        }
    }

    /// Where a table's records are kept.
    package enum Storage: String, Sendable {
        /// In the event log.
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
