internal import Dataflow

/// The syntax tree of a SQL expression such as `price * 2`, as the user wrote it, before names and types are resolved.
/// ``TreeReader`` builds it from the output of PostgreSQL's parser and refuses unsupported forms, so the tree holds
/// only forms that Dataprism supports. ``ExpressionBinder`` then compiles it.
///
/// The file also has the parts of expressions (types, calls, windows and sort keys), and PostgreSQL's rule for naming a
/// result column that has no alias.
package struct ExpressionSyntax: Sendable {
    var kind: Kind
    /// The byte in the parsed text, counted from 0. −1 if unknown.
    var location: Int

    indirect enum Kind: Sendable {
        /// `name` or `qualifier.name`.
        case column(qualifier: String?, name: String)
        /// `*` or `t.*` in a select list.
        case star(qualifier: String?)
        case null
        case boolean(Bool)
        case integer(Int32)
        /// Digits with a point, with an exponent, or too many for an integer.
        case number(String)
        case string(String)
        /// `$1` and so on, in a prepared statement.
        case parameter(Int)
        case unary(String, ExpressionSyntax)
        case binary(String, ExpressionSyntax, ExpressionSyntax)
        case and([ExpressionSyntax])
        case or([ExpressionSyntax])
        case not(ExpressionSyntax)
        case isNull(ExpressionSyntax, negated: Bool)
        /// `IS [NOT] TRUE | FALSE | UNKNOWN`. nil means UNKNOWN.
        case isTruth(ExpressionSyntax, Bool?, negated: Bool)
        case isDistinct(ExpressionSyntax, ExpressionSyntax, negated: Bool)
        case isIn(ExpressionSyntax, [ExpressionSyntax], negated: Bool)
        case between(ExpressionSyntax, ExpressionSyntax, ExpressionSyntax, negated: Bool, symmetric: Bool)
        case nullIf(ExpressionSyntax, ExpressionSyntax)
        case branches(
            operand: ExpressionSyntax?, [(condition: ExpressionSyntax, value: ExpressionSyntax)],
            otherwise: ExpressionSyntax?)
        case coalesce([ExpressionSyntax])
        case extreme(isGreatest: Bool, [ExpressionSyntax])
        /// `ARRAY[…]`.
        case array([ExpressionSyntax])
        /// One or more of `a[i]` and `a[i:j]`.
        case element(ExpressionSyntax, [Subscript])
        /// `(row).field`.
        case field(ExpressionSyntax, String)
        /// `x op ANY (array)` or `x op ALL (array)`.
        case arrayQuantified(String, ExpressionSyntax, ExpressionSyntax, isAll: Bool)
        case cast(ExpressionSyntax, TypeSyntax)
        case call(CallSyntax)
        /// A scalar sub-query, or the table argument of a table function.
        case subquery(QuerySyntax)
        /// One column of a sub-query that is compared with a row of `count` fields.
        case subqueryColumn(QuerySyntax, Int, count: Int)
        case exists(QuerySyntax)
        /// `ARRAY(SELECT …)`.
        case arrayOf(QuerySyntax)
        /// `text COLLATE "C"`.
        case collated(ExpressionSyntax)
        /// `x op ANY (SELECT …)` or ALL. IN means `= ANY`.
        case quantified(ExpressionSyntax, symbol: String, isAll: Bool, QuerySyntax)
        /// `(a, b)`. It is only allowed where rows are compared.
        case row([ExpressionSyntax])
        /// `GROUPING(a, b)`.
        case grouping([ExpressionSyntax])
        /// `DEFAULT` in a row of an INSERT.
        case defaultValue
        /// A value that a write gives to this column. Only the binder makes it.
        case assigned(ExpressionSyntax, ColumnSchema)
        /// An item of a select list that the binder has made of this clause, which allows no aggregates.
        case ofOneRow(ExpressionSyntax, clause: String)
        /// A column of FROM by its index. Only the binder makes it.
        case input(Int)
    }
}

extension ExpressionSyntax {
    enum Subscript: Sendable {
        case index(ExpressionSyntax)
        /// A missing bound means that of the array.
        case slice(ExpressionSyntax?, ExpressionSyntax?)
    }
}

/// A type's name with its modifiers, such as `numeric(10,2)`.
struct TypeSyntax: Sendable {
    var name: String
    var modifiers: [ExpressionSyntax]
    /// Whether `[]` or `ARRAY` follows. As in PostgreSQL, the number of dimensions does not matter.
    var isArray = false
    var location: Int
}

/// A call of a function, an aggregate or a window function.
struct CallSyntax: Sendable {
    var name: String
    var arguments: [ExpressionSyntax]
    /// The names of arguments such as `days => 10`, one for each argument. Empty if there are none.
    var argumentNames: [String?] = []
    /// Whether `VARIADIC` is before the last argument.
    var isVariadic = false
    /// `count(*)`.
    var isStar = false
    var isDistinct = false
    var filter: ExpressionSyntax?
    /// ORDER BY inside an aggregate, or in WITHIN GROUP.
    var orderBy: [SortSyntax] = []
    var isWithinGroup = false
    var over: WindowSyntax?
    /// Whether the first argument was a whole row, which the binder has already written out as a JSON object.
    var isOfRows = false
    var ignoresNulls: Bool = false

    /// Without a schema, and without the version of a plug-in's function.
    var plainName: String { String(name.split(separator: ".").last?.prefix { $0 != "@" } ?? "?column?") }
}

/// The window after OVER, or a named one in WINDOW.
struct WindowSyntax: Sendable {
    /// The named window that it uses or copies.
    var base: String?
    /// Whether it is written in brackets or in WINDOW. It may then add to its base.
    var isWritten = true
    var partitionBy: [ExpressionSyntax]
    var orderBy: [SortSyntax]
    var frame: FrameSyntax?
    var location: Int
}

struct FrameSyntax: Sendable {
    enum Bound: Sendable {
        case unboundedPreceding
        case preceding(ExpressionSyntax)
        case currentRow
        case following(ExpressionSyntax)
        case unboundedFollowing
    }

    var unit: Unit
    var start: Bound
    var end: Bound
    var exclusion: Exclusion

    enum Unit { case rows, range, groups }
    enum Exclusion { case none, currentRow, group, ties }
}

struct SortSyntax: Sendable {
    var expression: ExpressionSyntax
    var descending: Bool
    /// nil means the default of the direction: last for ascending order.
    var nullsFirst: Bool?
}

extension ExpressionSyntax {
    /// The name that PostgreSQL gives a column without an alias. A name is *strong* if it comes from a column or a
    /// function, and weak if it is only a type's name or "case". A cast or a CASE takes over the name of its operand
    /// only if that name is strong. `subqueryNames` has the names of sub-queries by their locations.
    func columnName(_ subqueryNames: [Int: String] = [:]) -> (name: String, isStrong: Bool) {
        switch kind {
        case .column(_, let name), .field(_, let name): return (name, true)
        case .call(let call): return (call.plainName, true)
        case .coalesce: return ("coalesce", true)
        case .nullIf: return ("nullif", true)
        case .extreme(let isGreatest, _): return (isGreatest ? "greatest" : "least", true)
        case .branches(_, _, let otherwise):
            let inner = otherwise.map { $0.columnName(subqueryNames) }
            return inner.flatMap { $0.isStrong ? $0 : nil } ?? ("case", false)
        case .cast(let operand, let type):
            let inner = operand.columnName(subqueryNames)
            return inner.isStrong ? inner : (String(type.name.split(separator: ".").last ?? ""), false)
        case .element(let base, _): return base.columnName(subqueryNames)
        case .array, .arrayOf: return ("array", true)
        case .collated(let operand): return operand.columnName(subqueryNames)
        case .row: return ("row", true)
        case .exists: return ("exists", true)
        case .grouping: return ("grouping", true)
        case .subquery:
            let name = subqueryNames[location]
            return (name ?? "?column?", name != nil)
        default: return ("?column?", false)
        }
    }
}
