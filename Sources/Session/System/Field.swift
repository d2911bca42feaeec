package import Dataflow

/// System tables show Swift values, such as sessions or nodes, as SQL rows. A `Field` declares one column of such a
/// table in one place: its name, its SQL type, and how to compute its value from the `Item` that a row stands for. An
/// example is `.text("name") { $0.name }`.
package struct Field<Item>: Sendable {
    package let column: ColumnSchema
    package let value: @Sendable (Item) -> Datum?

    private init(_ name: String, _ type: DataType, _ value: @escaping @Sendable (Item) -> Datum?) {
        (column, self.value) = (ColumnSchema(name: name, type: type), value)
    }

    /// Adapts the field to a table whose items contain an `Item`, which `part` extracts.
    package func of<Whole>(_ part: @escaping @Sendable (Whole) -> Item) -> Field<Whole> {
        Field<Whole>(column.name, column.type) { [value] in value(part($0)) }
    }

    package static func text(_ name: String, _ value: @escaping @Sendable (Item) -> String?) -> Field {
        Field(name, .text) { value($0).map(Datum.text) }
    }

    package static func texts(_ name: String, _ value: @escaping @Sendable (Item) -> [String]) -> Field {
        Field(name, .array(of: .text)) { .array(value($0).map(Datum.text), .text) }
    }

    package static func flag(_ name: String, _ value: @escaping @Sendable (Item) -> Bool?) -> Field {
        Field(name, .boolean) { value($0).map(Datum.boolean) }
    }

    package static func count(_ name: String, _ value: @escaping @Sendable (Item) -> Int?) -> Field {
        Field(name, .bigint) { value($0).map { .bigint(Int64($0)) } }
    }

    package static func number(_ name: String, _ value: @escaping @Sendable (Item) -> Int64?) -> Field {
        Field(name, .bigint) { value($0).map(Datum.bigint) }
    }

    package static func real(_ name: String, _ value: @escaping @Sendable (Item) -> Double?) -> Field {
        Field(name, .double) { value($0).map(Datum.double) }
    }

    /// Makes a `timestamptz` column from microseconds since 1970.
    package static func time(_ name: String, _ value: @escaping @Sendable (Item) -> Int64?) -> Field {
        Field(name, .timestamptz) { value($0).map(Datum.timestamptz) }
    }

    /// Makes an `interval` column from microseconds.
    package static func span(_ name: String, _ value: @escaping @Sendable (Item) -> Int64?) -> Field {
        Field(name, .interval) { value($0).map { .interval(Interval(microseconds: $0)) } }
    }
}
