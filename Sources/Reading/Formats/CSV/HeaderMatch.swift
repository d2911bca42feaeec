/// The header of a user's CSV file rarely spells the table's columns exactly: it may say `Order ID` for `order_id`, or
/// have another order. This type finds the field for each column, and lists the names that are missing, unknown or
/// repeated. ``CSVLayoutFinder`` uses the result to decide whether a line is the header, and how to read the lines
/// below.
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

    /// - Parameters:
    ///   - aliases: the present names of columns that were renamed.
    ///   - infersNames: whether the columns may have the names that `describe` makes for long, repeated and missing titles.
    init(_ names: [String], _ columns: [ColumnSchema], aliases: [String: String] = [:], infersNames: Bool = false) {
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
        if infersNames, fields.contains(nil), let inferred: [Int] = Self.inferredFields(self.names, columns) {
            fields = inferred
            taken = Set(inferred)
            repeated = nil
        }
        for (number, name) in self.names.enumerated() where !name.isEmpty && !taken.contains(number) {
            if ["_deleted", "__deleted"].contains(name.lowercased()) {
                deletion = number
            } else {
                others.append(number)
            }
        }
    }

    /// The field of each column, if ``ColumnName/inferred(from:)`` gives the header all the columns' names.
    private static func inferredFields(_ titles: [String], _ columns: [ColumnSchema]) -> [Int]? {
        // Any record with blank fields would fit columns that are all named after their places.
        guard titles.count >= columns.count, columns.contains(where: { !$0.name.hasPrefix("column_") }) else {
            return nil
        }
        let names: [String] = ColumnName.inferred(from: titles)
        let fields: [Int] = columns.compactMap { names.firstIndex(of: $0.name) }
        return fields.count == columns.count ? fields : nil
    }

    /// The titles in a header of two rows. A spreadsheet saves a cell that spans several columns only in the first of
    /// them.
    static func titles(upper: [String], lower: [String]) -> [String] {
        var group = ""
        return (0..<max(upper.count, lower.count)).map { index in
            let above: String = index < upper.count ? trimmed(upper[index]) : ""
            let below: String = index < lower.count ? trimmed(lower[index]) : ""
            if !above.isEmpty || below.isEmpty { group = above }
            // A sign such as % would vanish from the column's name. It becomes a word, because a table recognizes the
            // second row of the header only by the names of its columns.
            let part: String = below == "%" ? "percent" : !below.isEmpty && word(below).isEmpty ? "unit" : below
            return [group, part == group ? "" : part].filter { !$0.isEmpty }.joined(separator: " ")
        }
    }

    /// How many fields a record has, without those at the end that have neither a name nor a column.
    var fieldCount: Int {
        max(names.count - names.reversed().prefix { $0.isEmpty }.count, (fields.compactMap { $0 }.max() ?? -1) + 1)
    }

    var count: Int { fields.count { $0 != nil } }

    /// The columns that the header does not name.
    var missing: [ColumnSchema] { columns.indices.filter { fields[$0] == nil }.map { columns[$0] } }

    /// Whether the names match the columns one by one, in order.
    var isInPlace: Bool {
        fieldCount == columns.count && fields.enumerated().allSatisfy { $1 == nil || $0 == $1 }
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
