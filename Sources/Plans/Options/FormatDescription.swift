/// Users choose how records are encoded with an option such as `format = 'csv'`. Each format describes itself with this
/// type: its name, its options, its file extensions, and whether sinks can write it. The SQL compiler checks statements
/// against the description, and the reference documentation is generated from it. The code that reads and writes the
/// format is a `RecordFormat`.
package struct FormatDescription: Sendable {
    /// The value of the option `format`.
    package var name: String
    /// The format's name in messages.
    package var title: String
    /// One line for the reference.
    package var help: String
    /// The options that only tables of this format have.
    package var options: [ConnectorOption]
    /// Files with these endings have this format, unless their table names another one.
    package var endings: [String]
    /// How sinks write it. nil if it can only be read.
    package var output: Output?
    /// Whether its bytes are text, which is converted to UTF-8 before it is read.
    package var isText: Bool
    /// The form in which the log holds its records.
    package var logForm: TableSchema.Format
    /// Refuses a table that cannot have this format. `given` are the columns that the transport fills.
    package var check: (@Sendable (_ table: TableSchema, _ given: [String]) throws(OptionProblem) -> Void)?

    package struct Output: Sendable {
        /// The value of the header `Content-Type`.
        package var mediaType: String
        /// The extension of file names, with its dot.
        package var ending: String
        /// The options that only sinks of this format have.
        package var options: [ConnectorOption]
        /// Refuses a sink that cannot have this format.
        package var check: (@Sendable (_ connector: String, _ options: [String: String]) throws(OptionProblem) -> Void)?
        package var checkColumns: (@Sendable ([ColumnSchema]) throws(OptionProblem) -> Void)?
        /// The one connector whose sinks may have it. Then no table may. nil for all.
        package var connector: String?

        package init(
            mediaType: String, ending: String, options: [ConnectorOption] = [],
            check: (@Sendable (String, [String: String]) throws(OptionProblem) -> Void)? = nil,
            checkColumns: (@Sendable ([ColumnSchema]) throws(OptionProblem) -> Void)? = nil, connector: String? = nil
        ) {
            (self.check, self.checkColumns, self.connector) = (check, checkColumns, connector)
            self.options = options
            self.mediaType = mediaType
            self.ending = ending
        }
    }

    package init(
        name: String, title: String? = nil, help: String, options: [ConnectorOption] = [], endings: [String] = [],
        output: Output? = nil, isText: Bool = true, logForm: TableSchema.Format = .json,
        check: (@Sendable (TableSchema, [String]) throws(OptionProblem) -> Void)? = nil
    ) {
        self.name = name
        self.title = title ?? "format \"\(name)\""
        self.help = help
        self.options = options
        self.endings = endings
        self.output = output
        self.isText = isText
        self.logForm = logForm
        self.check = check
    }

    /// The format of tables and sinks that name none.
    package static let standardName = "json"

    /// Whether a file of this name has the format, compressed or not.
    package func matches(path: String) -> Bool {
        endings.contains { ending in ["", ".gz", ".zst"].contains { path.hasSuffix(ending + $0) } }
    }
}

extension TableSchema {
    /// The name of the format in which records arrive. ``format`` is the form in which the log holds them.
    package var formatName: String { options["format"] ?? format.rawValue }
}
