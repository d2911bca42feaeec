/// When a user adds, drops or reorders a table's columns, the table gets a new version, which can keep the stored rows
/// instead of reading the log again. This type maps the rows of one version to the other without computing anything:
/// each column is either a constant, or a copy of a column of the other version, its *origin*.
package struct ColumnOrigins: Hashable, Sendable, Codable {
    /// For each column, a column of the other version or a literal.
    package let values: [Expression]

    /// nil if a value must be computed, or is a number that is too wide to be shared by many rows.
    package init?(_ values: [Expression]) {
        for value in values {
            switch value {
            case .column: continue
            case .literal(let datum, let type) where Column.repeating(datum, type: type, count: 1).wides == nil:
                continue
            default: return nil
            }
        }
        self.values = values
    }

    private init(checked values: [Expression]) { self.values = values }

    /// A column without an origin is NULL.
    init(_ origins: [Int?], types: [DataType]) {
        values = zip(origins, types).map { origin, type in
            origin.map { .column($0, type: type) } ?? .literal(.null, type: type)
        }
    }

    var types: [DataType] { values.map(\.type) }

    /// The other version's column that this column comes from. nil for a constant.
    func origin(of column: Int) -> Int? {
        if case .column(let origin, _) = values[column] { origin } else { nil }
    }

    /// The columns that the other version lacks.
    package var constants: [Int] { values.indices.filter { origin(of: $0) == nil } }

    /// The columns of the other version, which has `width` columns, that this version lacks.
    package func unused(among width: Int) -> [Int] {
        let used: Set<Int> = Set(values.indices.compactMap(origin(of:)))
        return (0..<width).filter { !used.contains($0) }
    }

    /// The other version's columns that the `needed` columns come from. nil stands for all.
    func origins(of needed: Set<Int>?) -> Set<Int>? { needed.map { Set($0.compactMap(origin(of:))) } }

    /// Whether the other version can have columns of these types.
    func fits(_ types: [DataType]) -> Bool {
        values.indices.allSatisfy { column in
            origin(of: column).map { types.indices.contains($0) && types[$0] == values[column].type } != false
        }
    }

    func apply(_ rows: Delta) -> Delta {
        let columns: [Column] = values.map { value in
            switch value {
            case .column(let origin, _): rows.columns[origin]
            case .literal(let datum, let type): Column.repeating(datum, type: type, count: rows.count)
            default: preconditionFailure("a column comes from another one, or from a constant")
            }
        }
        return Delta(columns: columns, weights: rows.weights, count: rows.count)
    }

    /// Rewrites an expression over this version's columns to read the other version's columns.
    package func substituted(in expression: Expression) -> Expression {
        expression.rewriting { if case .column(let column, _) = $0 { values[column] } else { nil } }
    }

    /// Both steps at once: first these origins, and then the `later` ones.
    func followed(by later: ColumnOrigins) -> ColumnOrigins {
        ColumnOrigins(checked: later.values.map(substituted(in:)))
    }

    /// Returns the mapping back to the other version, which has these types. Its input is this version's columns,
    /// followed by the other version's unused columns.
    package func inverse(to types: [DataType]) -> ColumnOrigins {
        let order: [Int?] = values.indices.map(origin(of:)) + unused(among: types.count)
        return ColumnOrigins(
            checked: types.enumerated().map { .column(order.firstIndex(of: $0) ?? -1, type: $1) })
    }
}

/// The form in which snapshots of state on disk store the origins. It is part of their format.
extension ColumnOrigins {
    /// One row with two fields for each column: its origin or −1, and its constant or NULL.
    var row: Delta {
        let fields: [Column] = values.indices.flatMap { column -> [Column] in
            var constant: Datum = .null
            if case .literal(let datum, _) = values[column] { constant = datum }
            return [
                Column.bigints([Int64(origin(of: column) ?? -1)]),
                Column.repeating(constant, type: values[column].type, count: 1),
            ]
        }
        return Delta(columns: fields, count: 1)
    }

    /// Decodes a ``row``. Returns nil if the row has another form.
    init?(row: Delta) {
        guard row.count == 1, row.columns.count.isMultiple(of: 2) else { return nil }
        var values: [Expression] = []
        for first in stride(from: 0, to: row.columns.count, by: 2) {
            let field: Column = row.columns[first + 1]
            guard case .bigint(let origin) = row.columns[first].datum(at: 0) else { return nil }
            values.append(
                origin < 0 ? .literal(field.datum(at: 0), type: field.type) : .column(Int(origin), type: field.type))
        }
        self.values = values
    }
}
