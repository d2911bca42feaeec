/// Converts the rows of one version of a table or view to the columns of another version, as `ALTER TABLE` would. Sinks
/// need this when a user changes the columns of their input, while the target system still has rows in the old columns.
///
/// Columns are matched by name. An unmatched new column counts as renamed if the old column at its position has the
/// same type and a name that is no longer used. Any other new column is NULL, and so is a value that cannot be cast to
/// its new type.
package struct ColumnMap: Sendable {
    /// For each new column, its place among the old ones. nil if it has none.
    package let places: [Int?]
    /// Whether both have the same names and types, in the same order.
    package let isSame: Bool
    private let values: [Expression]

    package init(from old: [ColumnSchema], to new: [ColumnSchema]) {
        isSame = old.elementsEqual(new) { $0.name == $1.name && $0.type == $1.type }
        let names: Set<String> = Set(new.map(\.name))
        places = new.indices.map { place in
            if let found: Int = old.firstIndex(where: { $0.name == new[place].name }) { return found }
            return place < old.count && !names.contains(old[place].name) && old[place].type == new[place].type
                ? place : nil
        }
        values = zip(places, new).map { place, column in
            guard let place else { return .literal(.null, type: column.type) }
            let value: Expression = .column(place, type: old[place].type)
            guard value.type != column.type else { return value }
            let cast: Cast? = FunctionRegistry.cast(from: value.type, to: column.type)
            return cast.map { .attempt(.call($0.functionKey, [value], type: column.type)) }
                ?? .literal(.null, type: column.type)
        }
    }

    /// Converts rows to the new columns. Extra columns after the old version's columns are left out.
    package func apply(_ rows: [Delta]) -> [Delta] {
        let compiled: [CompiledExpression?] = values.map { value in
            do throws(GraphError) { return try CompiledExpression(value) } catch { return nil }
        }
        return rows.map { delta in
            var errors: [RowError] = []
            let columns: [Column] = DecimalScratch.scoped {
                zip(compiled, values).map {
                    $0?.evaluate(delta.columns, count: delta.count, errors: &errors)
                        ?? Column(nulls: delta.count, of: $1.type)
                }
            }
            return Delta(columns: columns, weights: delta.weights, count: delta.count)
        }
    }
}
