/// The columns that a sink had before a release. They are kept because a batch that was being written at the time of
/// the release still has these columns.
package struct SinkShape: Hashable, Sendable, Codable {
    /// The ``SinkInput/sequence`` of the last input with these columns.
    package var lastInput: Int64
    package var columns: [ColumnSchema]
    package var key: [Int]
    /// The options that named these columns, where the sink has other values now. nil if there are none.
    package var options: [String: String]?
    /// The present names of those of its columns that were renamed since. nil if none was.
    package var presentNames: [String: String]?

    /// Where the record of an event lies. The rows of an ordered sink have these columns behind their own. No statement
    /// can write their names.
    package static let places: [ColumnSchema] = TableSchema.metadataColumns.map {
        ColumnSchema(name: "\0" + $0.name, type: $0.type)
    }

    /// The columns by which the rows of a sink are divided among its tasks.
    package static func spread(_ columns: [ColumnSchema], key: [Int], isOrdered: Bool, _ options: [String: String])
        -> [Int]
    {
        guard key.isEmpty else { return key }
        return isOrdered ? [columns.count] : columns.places(of: options["key_columns"]) ?? Array(columns.indices)
    }

    /// Notes that the sink's columns have got other names.
    ///
    /// - Parameter names: the next name of each present column that stays.
    package mutating func follow(renames names: [String: String]) {
        var next: [String: String] = [:]
        for column in columns {
            let name: String = presentNames?[column.name] ?? column.name
            // A dropped column is not the one that gets its name.
            next[column.name] = names[name] ?? (names.values.contains(name) ? "\u{1}" + name : name)
        }
        next = next.filter { $0.key != $0.value }
        presentNames = next.isEmpty ? nil : next
    }

    package init(lastInput: Int64, columns: [ColumnSchema], key: [Int]) {
        self.lastInput = lastInput
        self.key = key
        self.columns = columns.map { ColumnSchema(name: $0.name, type: $0.type, isNullable: $0.isNullable) }
    }
}

extension [ColumnSchema] {
    /// The places of the columns that an option lists with commas. nil without the option, or if one is missing.
    package func places(of list: String?) -> [Int]? {
        guard let names: [Substring] = list?.split(separator: ",") else { return nil }
        let found: [Int] = names.compactMap { name in
            firstIndex { $0.name.split(separator: " ") == name.split(separator: " ") }
        }
        return found.count == names.count && !found.isEmpty ? found : nil
    }
}

extension OperatorKind.Sink {
    package func spread(_ columns: [ColumnSchema], key: [Int]) -> [Int] {
        SinkShape.spread(columns, key: key, isOrdered: isOrdered == true, options)
    }
}
