/// Gives a connector typed access to the options of a table or sink, which are stored as texts. A missing option has
/// the default from its description, and a bad value gives an ``OptionError``.
package struct OptionValues: Sendable {
    /// The name of the table or sink, for errors.
    private let owner: String
    private let values: [String: String]
    private let options: [ConnectorOption]

    /// - Parameter options: the connector's options. Their keys are used to read the values.
    package init(_ owner: String, _ values: [String: String], _ options: [ConnectorOption]) {
        self.owner = owner
        self.values = values
        self.options = options
    }

    package init(_ schema: TableSchema, _ source: ConnectorDescription.Source) {
        self.init(schema.name, schema.options, source.allOptions)
    }

    package func text(_ key: String) -> String? {
        values[key] ?? options.first { $0.key == key }?.standard
    }

    /// A value that the connector requires.
    package func required(_ key: String) throws(OptionError) -> String {
        guard let text = text(key), !text.isEmpty else { throw OptionError(table: owner, option: key, "is required") }
        return text
    }

    package func integer(_ key: String) throws(OptionError) -> Int64? {
        guard let text = text(key) else { return nil }
        guard let value = Int64(text) else {
            throw OptionError(table: owner, option: key, "must be an integer, not '\(text)'")
        }
        if case .integer(let range) = options.first(where: { $0.key == key })?.type, !range.contains(value) {
            throw OptionError(
                table: owner, option: key,
                range.upperBound == .max
                    ? "must be at least \(range.lowerBound)"
                    : "must lie between \(range.lowerBound) and \(range.upperBound)")
        }
        return value
    }

    package func number(_ key: String) throws(OptionError) -> Double? {
        guard let text = text(key) else { return nil }
        guard let value = Double(text), value.isFinite else {
            throw OptionError(table: owner, option: key, "must be a number, not '\(text)'")
        }
        if case .number(let range) = options.first(where: { $0.key == key })?.type, !range.contains(value) {
            throw OptionError(
                table: owner, option: key,
                "must lie between \(Int64(range.lowerBound)) and \(Int64(range.upperBound))")
        }
        return value
    }

    package func flag(_ key: String) throws(OptionError) -> Bool? {
        switch text(key) {
        case nil: return nil
        case _ where isOn(key): return true
        case "false", "off", "no", "0": return false
        case .some(let text): throw OptionError(table: owner, option: key, "must be true or false, not '\(text)'")
        }
    }

    /// Whether an option that was checked before is true.
    package func isOn(_ key: String) -> Bool { ["true", "on", "yes", "1"].contains(text(key)) }

    /// Microseconds since 1970.
    package func time(_ key: String) throws(OptionError) -> Int64? {
        guard let text = text(key) else { return nil }
        guard let value = OptionType.time(text) else {
            throw OptionError(table: owner, option: key, "must be a timestamp, not '\(text)'")
        }
        return value
    }

    package func interval(_ key: String) throws(OptionError) -> Duration? {
        guard let text = text(key) else { return nil }
        guard let value = OptionType.microseconds(text) else {
            throw OptionError(table: owner, option: key, "must be an interval, not '\(text)'")
        }
        return .microseconds(value)
    }
}

/// An option of a table or sink that cannot be used.
package struct OptionError: Error, Hashable, Sendable, CustomStringConvertible {
    package var table: String
    package var option: String
    package var message: String

    package init(table: String, option: String, _ message: String) {
        self.table = table
        self.option = option
        self.message = message
    }

    package var description: String { "option \"\(option)\" of \"\(table)\" \(message)" }
}
