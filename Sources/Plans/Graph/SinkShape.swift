/// A sink writes a view's changes to another system in batches. A user may deploy new SQL that changes the sink's
/// columns while a batch is still being written, and that batch must be finished with the old columns. So the sink's
/// plan keeps one `SinkShape` for each earlier set of columns, with the key and the options that belonged to it.
///
/// The file also has two helpers for all sinks: the hidden columns that keep an ordered sink's rows in order, and the
/// choice of the columns by which rows are divided among parallel writers.
package struct SinkShape: Hashable, Sendable, Codable {
    /// Each version of the query that feeds the sink is a numbered *input*. This is the ``SinkInput/sequence`` of the
    /// last input that had these columns.
    package var lastInput: Int64
    package var columns: [ColumnSchema]
    package var key: [Int]
    /// The options that named these columns, where the sink has other values now. nil if there are none.
    package var options: [String: String]?
    /// The present names of those of its columns that were renamed since. nil if none was.
    package var presentNames: [String: String]?

    /// The hidden columns that say where a row's record lies in the log: partition, offset and append time. The rows of
    /// an ordered sink have them after their own columns. Their names begin with NUL, so no statement can name them.
    package static let places: [ColumnSchema] = TableSchema.metadataColumns.map {
        ColumnSchema(name: "\0" + $0.name, type: $0.type)
    }

    /// Returns the positions of the columns by which a sink's rows are divided among its parallel writers (its tasks).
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
            // If another column takes the name of a dropped column, a prefix keeps the two apart.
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
    /// Returns the positions of the columns that an option lists, separated by commas. Returns nil if the option is not
    /// set, or if it names an unknown column.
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
