internal import Dataflow

/// Reads and checks the options of a CREATE TABLE or CREATE SOURCE, such as
/// `WITH (connector = 'kafka', format = 'csv')`, for ``TableBinder``. A *connector* is the code that reads one kind of
/// external system, and each describes the options that it takes. This type finds the connector, checks the options
/// against its description, and works out the format, the storage and the event-time settings. `OptionCheck`, below,
/// has the checks that sinks use too.
///
/// For an unknown name, the error suggests the nearest known one. For an invalid value, it says what is allowed.
struct TableOptions {
    let connector: String
    let source: ConnectorDescription.Source
    var topic: String?
    /// nil if the connector has none.
    var format: FormatDescription?
    var logForm = TableSchema.Format.json
    var eventTime: (column: String, location: Int)?
    /// nil if the statement does not state it.
    var lateness: Int64?
    /// How far a record's time may be ahead of its append time, in microseconds, or nil for no limit.
    var skew: Int64? = 3600 * Timestamp.microsecondsPerSecond
    /// The options for the connector, under the names that the table stores.
    var options: [String: String] = [:]

    init(_ syntax: [OptionSyntax], table: String, _ connectors: [ConnectorDescription]) throws(Failure) {
        let given = Dictionary(syntax.map { ($0.name, $0) }) { first, _ in first }
        connector = given["connector"]?.value ?? "http"
        guard let source = connectors.first(where: { [connector] in $0.name == connector })?.source else {
            let names = connectors.filter { $0.source != nil }.map(\.name)
            throw Failure(
                .invalidParameterValue, "unknown connector \"\(connector)\" of table \"\(table)\"",
                at: given["connector"]?.location,
                hint: Suggestion.hint(for: connector, among: names)
                    ?? "The connectors of tables are \(names.joined(separator: ", ")).")
        }
        self.source = source
        let known = source.allOptions
        let others = OptionCheck.owners(connectors) { $0.source?.allOptions }
        for option in syntax { try OptionCheck.check(option, among: known, others, connector: connector) }
        for option in known {
            if let key = option.key, let value = given[option.name]?.value { options[key] = value }
        }
        topic = given["topic"]?.value
        if topic == "" || topic?.hasPrefix("_dataprism") == true {
            throw Failure(
                .invalidParameterValue, "topic \"\(topic ?? "")\" cannot be used: the name is reserved",
                at: given["topic"]?.location)
        }
        try readTime(given)
        try readFormat(given)
        try readStorage(given)
        try complete(given, known, table)
    }

    private mutating func readTime(_ given: [String: OptionSyntax]) throws(Failure) {
        if let option = given["event_time"] { eventTime = (option.value, option.location) }
        for name in ["lateness", "skew", "idle_timeout"] {
            guard let option = given[name] else { continue }
            guard eventTime != nil else {
                throw Failure(
                    .invalidParameterValue, "option \"\(name)\" needs option \"event_time\"", at: option.location,
                    hint: "Name the timestamp column: event_time = 'ts'.")
            }
            let value = OptionType.microseconds(option.value)
            if name == "lateness" { lateness = value } else if name == "skew" { skew = value }
        }
    }

    private mutating func readFormat(_ given: [String: OptionSyntax]) throws(Failure) {
        let formats = source.formats
        let byPath = options["path"].flatMap { path in formats.first { $0.matches(path: path) } }
        let name = given["format"]?.value ?? byPath?.name ?? FormatDescription.standardName
        guard let format = formats.first(where: { $0.name == name }) else { return }
        (self.format, logForm) = (format, format.logForm)
        options["format"] = name == logForm.rawValue ? nil : name
        for other in formats {
            for name in other.options.map(\.name) where !format.options.contains(where: { $0.name == name }) {
                guard let option = given[name], !given.isOfConnection(name) else { continue }
                throw Failure(
                    .invalidParameterValue, "option \"\(name)\" is for \(other.title)", at: option.location,
                    hint: "Add format = '\(other.name)'.")
            }
        }
    }

    /// Refuses options that do not go with the table's columns.
    func check(_ table: TableSchema) throws(OptionProblem) {
        try source.check?(table)
        try format?.check?(table.received, source.columnOptions.compactMap { options[$0] })
    }

    private mutating func readStorage(_ given: [String: OptionSyntax]) throws(Failure) {
        let storage = options["storage"].flatMap { ConnectorDescription.Storage(rawValue: $0) } ?? source.storages[0]
        guard source.storages.contains(storage) else {
            throw Failure(
                .invalidParameterValue, "connector \"\(connector)\" has no \(storage.rawValue) topics",
                at: given["storage"]?.location,
                hint: "Leave the option out.")
        }
        if storage == .virtual, let option = given["retention"] {
            throw Failure(
                .invalidParameterValue, "option \"retention\" is for records in the log", at: option.location,
                hint: "Add storage = 'stored'.")
        }
        if storage == .virtual, let option = given["tasks"] {
            throw Failure(
                .invalidParameterValue, "option \"tasks\" is for records in the log", at: option.location,
                hint: "All workers read an external table. Leave the option out.")
        }
        options["storage"] = storage.rawValue
        if storage == .virtual, !source.hasFormat { logForm = .native }
    }

    private mutating func complete(
        _ given: [String: OptionSyntax], _ known: [ConnectorOption], _ table: String
    ) throws(Failure) {
        for option in known where given[option.name] == nil {
            guard let example = option.example else { continue }
            throw Failure(
                .invalidParameterValue, "table \"\(table)\" needs option \"\(option.name)\"",
                at: given["connector"]?.location,
                hint: example)
        }
        do throws(OptionProblem) {
            try source.complete?(&options, table)
        } catch {
            throw OptionCheck.failure(error, given)
        }
    }
}

/// The checks that tables and sinks share.
enum OptionCheck {
    /// The first connector that has each option.
    static func owners(
        _ connectors: [ConnectorDescription], _ options: (ConnectorDescription) -> [ConnectorOption]?
    ) -> [String: String] {
        let pairs = connectors.flatMap { connector in (options(connector) ?? []).map { ($0.name, connector.name) } }
        return Dictionary(pairs) { first, _ in first }
    }

    /// - Parameter owners: the connectors of all options.
    static func check(
        _ option: OptionSyntax, among known: [ConnectorOption], _ owners: [String: String], connector: String
    ) throws(Failure) {
        let names = known.map(\.name).sorted()
        guard let description = known.first(where: { $0.name == option.name }) else {
            if let owner = owners[option.name] {
                throw Failure(
                    .invalidParameterValue, "connector \"\(connector)\" has no option \"\(option.name)\"",
                    at: option.location,
                    hint: "It belongs to connector = '\(owner)'.")
            }
            throw Failure(
                .invalidParameterValue, "unknown option \"\(option.name)\"", at: option.location,
                hint: Suggestion.hint(for: option.name, among: names)
                    ?? "The options are \(names.joined(separator: ", ")).")
        }
        if let allowed = description.type.refusal(of: option.value) {
            // The value of an option for a secret may be the secret itself, so the message leaves it out.
            let given = if case .secret = description.type { "" } else { " is \"\(option.value)\", but" }
            throw Failure(
                .invalidParameterValue, "option \"\(option.name)\"\(given) must be \(allowed)",
                at: option.location, hint: Suggestion.hint(for: option.value, among: description.type.choices))
        }
    }

    /// The error at the place of the wrong option, or else of the connector.
    static func failure(_ problem: OptionProblem, _ given: [String: OptionSyntax]) -> Failure {
        Failure(
            .invalidParameterValue, problem.message,
            at: (problem.option.flatMap { given[$0] } ?? given["connector"])?.location,
            hint: problem.hint)
    }
}

extension [String: OptionSyntax] {
    /// Whether an option of a format may come from a connection, which also serves other formats.
    func isOfConnection(_ name: String) -> Bool { self[Connection.option] != nil && name.hasPrefix("schema_registry") }
}
