internal import Dataflow

/// Tools written for PostgreSQL read its hidden system columns, such as `ctid` (a row's physical address) and `xmin`.
/// Dataprism stores no such columns, so this file makes up plausible values, mostly from the partition and offset that
/// a row's record has in the log. They are computed only where a query names them, so they cost other queries nothing.
///
/// The file also handles casts and comparisons of `tid`, the type of `ctid`, and defines `Expression.formula`, with
/// which the binder builds expressions from short SQL texts.
enum SystemColumns {
    /// Marks the column of a scope from which the system columns are computed.
    enum Anchor {
        /// A table's `_offset`, which follows its `_partition`.
        case record(oid: UInt32)
        /// The `tableoid` of a relation of the catalogue.
        case catalogue
        /// The place of a row in RETURNING. It is odd if ON CONFLICT has updated the row.
        case written(table: String?)
    }

    fileprivate static let types: [String: String] = [
        "ctid": "tid", "xmin": "xid", "xmax": "xid", "cmin": "xid", "cmax": "xid", "tableoid": "oid",
    ]

    /// The formula for `ctid`, as page × 65536 + row, from a record's offset `a` and partition `b`. A page holds 16
    /// offsets of all partitions, and uncommitted rows have pages from 2³⁰ on. The page stays below 2³¹ and the row
    /// below 2¹⁵, because DuckDB reads them as signed numbers.
    fileprivate static let rowID: String =
        "(a / 16 % 1073741824 + a / 4611686018427387904 * 1073741824) * 65536 + a % 16 * 1024 + b + 1"

    fileprivate static func anchors(for name: String, _ scope: Scope, _ qualifier: String?) -> [Int] {
        guard types[name] != nil else { return [] }
        return scope.columns.indices.filter { index in
            let belongs: Bool = qualifier.map(scope.columns[index].belongs) ?? true
            switch scope.columns[index].anchor {
            case nil: return false
            case .record: return belongs
            case .catalogue: return belongs && name != "ctid"
            case .written(let table): return name == "xmax" && (belongs || qualifier == table)
            }
        }
    }

    static func label(of name: String, _ scope: Scope, _ qualifier: String?) -> TypeLabel? {
        anchors(for: name, scope, qualifier).isEmpty
            ? nil : TypeLabel(alias: types[name].flatMap { PostgresType[named: $0] })
    }

    /// A `tid` is a number here, and prints as a page and a row.
    static func printed(_ id: Bound) throws(Failure) -> Bound {
        guard id.type == .bigint else { throw .unsupported("printing an array of tid", at: id.location) }
        return Bound(
            expression: try .formula("'(' || a / 65536 || ',' || a % 65536 || ')'", id.expression),
            location: id.location)
    }
}

extension ExpressionBinder {
    /// nil if no element of FROM has this system column.
    func systemColumn(_ qualifier: String?, _ name: String, _ location: Int) throws(Failure) -> Bound? {
        let anchors: [Int] = SystemColumns.anchors(for: name, scope, qualifier)
        guard let index: Int = anchors.first, let queries else { return nil }
        guard anchors.count == 1 else {
            throw Failure(.ambiguousColumn, "column reference \"\(name)\" is ambiguous", at: location)
        }
        guard queries.mode == .adHoc || queries.allowsSystem else {
            throw .unsupported("\(name) in a materialized view", at: location, hint: "Use _partition and _offset.")
        }
        try scope.columns[index].check(at: location)
        // Even constants are computed from the anchor column, so that they are NULL where an outer join has no row.
        let anchor: Expression = reference(index, at: location)
        let value: Expression =
            switch (scope.columns[index].anchor, name) {
            case (.record?, "ctid"): try .formula(SystemColumns.rowID, anchor, reference(index - 1, at: location))
            case (.record?, "xmin"): try .formula("(a + a / 4611686018427387904 * 1073741824) % 2147483645 + 3", anchor)
            case (.record(let oid)?, "tableoid"): try .formula("a * 0 + \(oid)", anchor)
            case (.catalogue?, "xmin"):
                try .formula("a * 0 + b", anchor, .system(SystemSignature.catalogVersion, [], type: .bigint))
            case (.written?, _): try .formula("a % 2", anchor)
            default: try .formula("a * 0", anchor)
            }
        return Bound(expression: value, location: location)
    }

    /// A cast to `tid`.
    func rowID(_ operand: ExpressionSyntax, isArray: Bool, at location: Int) throws(Failure) -> Bound {
        let bound: Bound = try bind(operand)
        if label(of: operand).alias?.name == "tid" { return bound }
        guard !isArray, let text: Expression = try Coercion.coerce(bound, to: .text) else {
            throw Failure(
                .cannotCoerce, "cannot cast type \(bound.typeName) to tid\(isArray ? "[]" : "")", at: location)
        }
        let number: String =
            "split_part(split_part(a, ',', 1), '(', 2)::bigint * 65536 + split_part(split_part(a, ',', 2), ')', 1)::integer"
        return Bound(expression: try .formula(number, text), location: location)
    }

    /// A comparison of a `tid`, with casts of its quoted constants and parameters. nil for other expressions.
    func withRowIDs(_ syntax: ExpressionSyntax) -> ExpressionSyntax? {
        func cast(_ others: [ExpressionSyntax], beside id: ExpressionSyntax) -> [ExpressionSyntax]? {
            guard case .column(_, "ctid") = id.kind, label(of: id).alias?.name == "tid" else { return nil }
            var isChanged: Bool = false
            let all: [ExpressionSyntax] = others.map { other in
                switch other.kind {
                case .string, .parameter: isChanged = true
                default: return other
                }
                return ExpressionSyntax(
                    .cast(other, TypeSyntax(name: "tid", modifiers: [], location: -1)), at: other.location)
            }
            return isChanged ? all : nil
        }
        var kind: ExpressionSyntax.Kind?
        switch syntax.kind {
        case .binary(let symbol, let left, let right) where Expression.comparisons.contains(symbol):
            kind = cast([right], beside: left).map { .binary(symbol, left, $0[0]) }
            if let other: ExpressionSyntax = cast([left], beside: right)?.first { kind = .binary(symbol, other, right) }
        case .isIn(let id, let items, let negated):
            kind = cast(items, beside: id).map { .isIn(id, $0, negated: negated) }
        case .between(let id, let low, let high, let negated, let symmetric):
            kind = cast([low, high], beside: id).map {
                .between(id, $0[0], $0[1], negated: negated, symmetric: symmetric)
            }
        default: break
        }
        return kind.map { ExpressionSyntax($0, at: syntax.location) }
    }
}

extension Expression {
    /// Binds a SQL expression in which `a`, `b` and `c` stand for the operands. It is a short way to build an
    /// expression tree.
    static func formula(_ text: String, _ operands: Expression...) throws(Failure) -> Expression {
        let columns: [Scope.Column] = zip(["a", "b", "c"], operands).map {
            Scope.Column(name: $0, type: $1.type, isNullable: true)
        }
        let binder: ExpressionBinder = ExpressionBinder(scope: Scope(columns: columns), clause: "this place")
        binder.values = operands
        return try binder.value(try ExpressionSyntax(stored: text))
    }
}

extension ExpressionSyntax {
    init(stored text: String) throws(Failure) {
        var parser = try StatementParser(text)
        self = try parser.expression()
    }
}
