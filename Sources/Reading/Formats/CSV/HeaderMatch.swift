/// Matches the names in a header with the columns of a table.
struct HeaderMatch {
    /// For each column, the number of its field; nil if no name matches.
    private(set) var fields: [Int?]
    /// The numbers of named fields that match no column.
    private(set) var others: [Int] = []
    /// The field that marks deletions.
    private(set) var deletion: Int?
    /// A name that occurs twice.
    private(set) var repeated: String?
    let names: [String]
    private let columns: [ColumnSchema]

    /// - Parameter aliases: the present names of columns that were renamed.
    init(_ names: [String], _ columns: [ColumnSchema], aliases: [String: String] = [:]) {
        let given: [String] = names.map { Self.trimmed($0) }
        self.names = given.map { name in
            aliases.first { Self.word($0.key) == Self.word(name) && !given.contains($0.value) }.flatMap { alias in
                columns.contains { $0.name == name } ? nil : alias.value
            } ?? name
        }
        self.columns = columns
        fields = Array(repeating: nil, count: columns.count)
        // Tries the exact name first, then ignores case, then also the marks between words.
        let readings: [(String) -> String] = [{ $0 }, { $0.lowercased() }, { Self.word($0) }]
        var taken: Set<Int> = []
        for reading in readings {
            let wanted = columns.map { reading($0.name) }
            for (number, name) in self.names.enumerated() where !name.isEmpty && !taken.contains(number) {
                let read = reading(name)
                let places = wanted.indices.filter { wanted[$0] == read && !read.isEmpty }
                guard places.count == 1 else { continue }
                if fields[places[0]] == nil {
                    fields[places[0]] = number
                    taken.insert(number)
                } else if self.names[fields[places[0]] ?? 0] == name {
                    repeated = name
                }
            }
        }
        for (number, name) in self.names.enumerated() where !name.isEmpty && !taken.contains(number) {
            if ["_deleted", "__deleted"].contains(name.lowercased()) {
                deletion = number
            } else {
                others.append(number)
            }
        }
    }

    var count: Int { fields.count { $0 != nil } }

    /// The columns that the header does not name.
    var missing: [ColumnSchema] { columns.indices.filter { fields[$0] == nil }.map { columns[$0] } }

    /// Whether the names match the columns one by one, in order.
    var isInPlace: Bool {
        let used = names.count - names.reversed().prefix { $0.isEmpty }.count
        return used == columns.count && fields.enumerated().allSatisfy { $1 == nil || $0 == $1 }
    }

    private static func trimmed(_ name: String) -> String {
        var scalars = Substring(name).unicodeScalars[...]
        while let first = scalars.first, first.properties.isWhitespace || first == "\u{FEFF}" { scalars.removeFirst() }
        while let last = scalars.last, last.properties.isWhitespace { scalars.removeLast() }
        return String(scalars)
    }

    /// Only letters and digits, in lower case: `Order ID`, `order_id` and `orderId` are the same.
    static func word(_ name: String) -> String {
        String(
            String.UnicodeScalarView(
                name.lowercased().unicodeScalars.filter { scalar in
                    scalar.properties.isAlphabetic || scalar.properties.numericType != nil
                }))
    }
}
