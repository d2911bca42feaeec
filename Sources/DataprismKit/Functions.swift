internal import CPlugin

// The public API with which a plug-in defines SQL functions: scalar functions (by row or by batch), table functions and
// aggregates. Each type wraps a Swift closure, and derives the SQL signature from the closure's types. A *dead letter*
// is a row that is set aside together with its error.

/// A function that gives one value for each row.
///
/// ```swift
/// ScalarFunction("initials", version: 1) { (first: String, last: String?) in
///     String(first.prefix(1) + (last ?? "").prefix(1))
/// }
/// ```
///
/// If an argument is NULL and its type is not optional, the result is NULL without a call. A thrown error makes the row
/// a dead letter.
public struct ScalarFunction: PluginItem {
    /// The description of the function that the node loads.
    public let definition: ItemDefinition

    /// - Parameters:
    ///   - name: What SQL calls it: lower-case letters, digits and underscores.
    ///   - version: Raise it whenever a result may differ. Views are bound to the name and the version.
    ///   - help: One sentence for `dataprism.functions`.
    ///   - body: It must be pure: no clock, no randomness, no I/O, and no memory of other rows.
    public init<each Argument: SQLValue, Result: SQLValue>(
        _ name: String, version: Int = 1, help: String? = nil,
        _ body: @escaping @Sendable (repeat each Argument) throws -> Result
    ) {
        definition = ItemDefinition(
            kind: DATAPRISM_SCALAR, name: name, version: version, help: help,
            arguments: Field.all(repeat (each Argument).self), results: [Field(nil, Result.sqlType)],
            compute: { call in
                let columns: (repeat Column<each Argument>) = call.columns(repeat (each Argument).self)
                return call.map { row in try body(repeat (each columns)[row]) }
            })
    }
}

/// A scalar function that computes a whole batch at once, which is as fast as a built-in one.
///
/// ```swift
/// ColumnFunction("celsius") { (fahrenheit: Column<Double>) in fahrenheit.map { ($0 - 32) / 1.8 } }
/// ```
///
/// A row's result must not depend on the other rows. If the function throws, the node calls it with parts of the batch,
/// until the node has found the rows that are dead letters.
public struct ColumnFunction: PluginItem {
    /// The description of the function that the node loads.
    public let definition: ItemDefinition

    /// The parameters are those of a ``ScalarFunction``. `body` returns one value for each row.
    public init<each Argument: SQLValue, Result: SQLValue>(
        _ name: String, version: Int = 1, help: String? = nil,
        _ body: @escaping @Sendable (repeat Column<each Argument>) throws -> [Result]
    ) {
        definition = ItemDefinition(
            kind: DATAPRISM_SCALAR, name: name, version: version, help: help,
            arguments: Field.all(repeat (each Argument).self), results: [Field(nil, Result.sqlType)],
            compute: { call in
                let columns: (repeat Column<each Argument>) = call.columns(repeat (each Argument).self)
                let results: ColumnWriter = ColumnWriter(Result.sqlType)
                Result.write(rows: try body(repeat each columns), to: results)
                return results
            })
    }
}

/// A function that gives any number of rows for each row. SQL calls it in `FROM`.
///
/// ```swift
/// struct Word { var place: Int; var text: String }
///
/// TableFunction("words") { (line: String) in
///     line.split(separator: " ").enumerated().map { Word(place: $0, text: String($1)) }
/// }
/// ```
///
/// A row is a struct or a tuple of ``SQLValue``s, or one such value. A property `sensorID` is the column `sensor_id`.
public struct TableFunction: PluginItem {
    /// The description of the function that the node loads.
    public let definition: ItemDefinition

    /// The parameters are those of a ``ScalarFunction``.
    public init<each Argument: SQLValue, Row: SendableMetatype>(
        _ name: String, version: Int = 1, help: String? = nil,
        _ body: @escaping @Sendable (repeat each Argument) throws -> [Row]
    ) {
        let layout: RowLayout<Row> = RowLayout()
        definition = ItemDefinition(
            kind: DATAPRISM_TABLE, name: name, version: version, help: help,
            arguments: Field.all(repeat (each Argument).self), results: layout.fields,
            compute: { call in
                let columns: (repeat Column<each Argument>) = call.columns(repeat (each Argument).self)
                let inputs: ColumnWriter = ColumnWriter(Int32.sqlType)
                var rows: [Row] = []
                for row in 0..<call.input.count {
                    do {
                        rows += try body(repeat (each columns)[row])
                        while inputs.count < rows.count { inputs.append(plain: Int32(row)) }
                    } catch {
                        call.fail(row: row, error)
                    }
                }
                return ColumnWriter(batch: [inputs] + layout.write(rows))
            })
    }
}

/// A function that gives one value for each group.
///
/// ```swift
/// AggregateFunction("spread") { (values: [Double]) in (values.max() ?? 0) - (values.min() ?? 0) }
/// ```
///
/// The node keeps each group's rows, and calls the function with all of them whenever they change. They come in the
/// order of the call's `ORDER BY`, or else in an order that the log alone decides. So any pure function gives the same
/// result in a replay. For large groups, write an ``Accumulator``. Rows with NULL for a type that is not optional are
/// skipped. Without rows, the result is NULL.
public struct AggregateFunction: PluginItem {
    /// The description of the function that the node loads.
    public let definition: ItemDefinition

    /// The parameters are those of a ``ScalarFunction``. `body` gets one array for each argument, all of one length.
    public init<each Argument: SQLValue, Result: SQLValue>(
        _ name: String, version: Int = 1, help: String? = nil,
        _ body: @escaping @Sendable (repeat [each Argument]) throws -> Result
    ) {
        definition = ItemDefinition(
            kind: DATAPRISM_AGGREGATE, name: name, version: version, help: help,
            arguments: Field.all(repeat (each Argument).self), results: [Field(nil, Result.sqlType)],
            compute: { call in
                let lists: (repeat Column<[each Argument]>) = call.columns(repeat [each Argument].self)
                return call.map { group in try body(repeat (each lists)[group]) }
            })
    }

    init(_ definition: ItemDefinition) { self.definition = definition }
}
