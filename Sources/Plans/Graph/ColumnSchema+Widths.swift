// When somebody alters a column in a database that Dataprism reads or writes, Dataprism must know whether values still
// fit. From `integer` to `bigint` nothing is lost, but from `varchar(20)` to `varchar(5)` something may be. This file
// compares two columns by the values that their types can hold. The database connectors use it to judge such changes.

extension ColumnSchema {
    /// The modifier that restricts the column's values, such as the length in `varchar(5)`. A modifier that only names
    /// the column's type in another database (an upstream type) accepts every text, so it does not count.
    package var valueModifier: TypeModifier? { modifier?.upstreamType == nil ? modifier : nil }

    /// Whether this column's type is of the same family as `other`'s, and has values that `other` would round or
    /// refuse.
    package func isWider(than other: ColumnSchema) -> Bool {
        guard type == other.type else {
            let ladders: [[DataType]] = [
                [.smallint, .integer, .bigint, .numeric], [.real, .double], [.date, .timestamp], [.date, .timestamptz],
                [.character, .text],
            ]
            return ladders.contains { $0.drop { $0 != other.type }.contains(type) }
        }
        return switch (valueModifier, other.valueModifier) {
        case (nil, .fraction(let digits)?): digits < 6
        case (nil, _?): true
        case (.length(let own)?, .length(let less)?), (.fraction(let own)?, .fraction(let less)?): own > less
        case (.numeric(let own)?, .numeric(let less)?):
            own.scale > less.scale || own.precision - own.scale > less.precision - less.scale
        default: false
        }
    }

    /// Whether this column's type can hold all values of `other`'s type.
    package func holdsValues(of other: ColumnSchema) -> Bool {
        let isJSON: Bool = [type, other.type].allSatisfy { $0 == .json || $0 == .jsonb }
        let isSmall: Bool = type == .double && [.smallint, .integer].contains(other.type)
        return type == .text && valueModifier == nil || isJSON || isSmall
            || !other.isWider(than: self) && (type == other.type || isWider(than: other))
    }

    /// Whether this column holds all values of `other`, and also compares them alike. Numbers that are held as texts do
    /// not compare alike.
    package func standsFor(_ other: ColumnSchema) -> Bool {
        holdsValues(of: other) && (type != .text || other.type == .text || other.type == .character)
    }
}
