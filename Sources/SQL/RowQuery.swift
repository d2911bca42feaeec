internal import Dataflow

/// A request for rows of one table or view, for code that has names and values instead of SQL text, such as the
/// parameters of an HTTP request. Pasting these into SQL would risk injection. So this type builds the syntax tree of a
/// SELECT directly, and no name or value is ever read as SQL. Only ``condition`` is parsed.
package struct RowQuery: Sendable {
    package var relation: String
    /// The columns to return. Empty means all columns.
    package var columns: [String] = []
    /// The values that these columns must have, as text.
    package var values: [(column: String, value: String)] = []
    /// Rows must match one of these. Each gives ranges for the numbers in some columns. Empty matches all rows.
    package var ranges: [[(column: String, numbers: ClosedRange<Int64>)]] = []
    /// One SQL expression over the relation's columns.
    package var condition: String?
    package var order: [(column: String, isDescending: Bool)] = []
    package var limit: Int64?

    package init(relation: String) { self.relation = relation }

    /// The statement. Errors refer to places in ``condition``, or to none.
    package func statement() throws(SQLError) -> ParsedStatement {
        var conditions = values.map { column, value in
            Self.expression(.binary("=", Self.column(column), Self.expression(.string(value))))
        }
        if !ranges.isEmpty {
            let boxes = ranges.map { box in
                Self.all(
                    box.map {
                        Self.expression(
                            .between(
                                Self.column($0.column), Self.number($0.numbers.lowerBound),
                                Self.number($0.numbers.upperBound), negated: false, symmetric: false))
                    })
            }
            conditions.append(boxes.count > 1 ? Self.expression(.or(boxes)) : boxes[0])
        }
        let map = SourceMap(original: Array((condition ?? "").utf8), charactersBefore: 0)
        if condition != nil {
            do throws(Failure) {
                conditions.append(try DeepStack.run { () throws(Failure) in try Self.parse(condition ?? "") })
            } catch {
                throw map.error(error)
            }
        }
        let items = columns.isEmpty ? [Self.expression(.star(qualifier: nil))] : columns.map(Self.column)
        let select = SelectSyntax(
            isDistinct: false, items: items.map { (expression: $0, alias: nil) },
            from: [.relation(NameSyntax(name: relation, location: -1), nil)],
            condition: conditions.isEmpty ? nil : Self.all(conditions), groupBy: [])
        let query = QuerySyntax(
            with: [], body: .select(select),
            orderBy: order.map { SortSyntax(expression: Self.column($0.column), descending: $0.isDescending) },
            limit: limit.map(Self.number))
        return ParsedStatement(text: "", position: 1, syntax: .query(query), map: map, isPlain: condition == nil)
    }

    /// `SELECT columns FROM relation WHERE condition`, for a statement that has parsed these parts.
    package static func syntax(_ columns: [String], from relation: NameSyntax, where condition: ExpressionSyntax)
        -> QuerySyntax
    {
        let select: SelectSyntax = SelectSyntax(
            isDistinct: false, items: columns.map { (expression: column($0), alias: nil) },
            from: [.relation(relation, nil)], condition: condition, groupBy: [])
        return QuerySyntax(with: [], body: .select(select), orderBy: [], limit: nil)
    }

    /// Parses the text as one expression, as it could follow WHERE.
    private static func parse(_ text: String) throws(Failure) -> ExpressionSyntax {
        var parser = try StatementParser(text)
        let condition = try parser.expression()
        guard parser.rest.isEmpty else { throw parser.unexpected() }
        return condition
    }

    private static func all(_ conditions: [ExpressionSyntax]) -> ExpressionSyntax {
        conditions.count == 1 ? conditions[0] : expression(.and(conditions))
    }

    private static func number(_ value: Int64) -> ExpressionSyntax { expression(.number(String(value))) }

    private static func column(_ name: String) -> ExpressionSyntax { expression(.column(qualifier: nil, name: name)) }

    private static func expression(_ kind: ExpressionSyntax.Kind) -> ExpressionSyntax {
        ExpressionSyntax(kind: kind, location: -1)
    }
}

/// Helpers for code that has to write SQL as text, for example to send it to another process. They quote names safely.
package enum SQLText {
    /// The name in double quotes, with its own quotes doubled. This works by bytes, because a quote before a combining
    /// mark is still a quote.
    package static func identifier(_ name: String) -> String {
        var quoted: [UInt8] = [UInt8(ascii: "\"")]
        for byte in name.utf8 {
            quoted.append(byte)
            if byte == UInt8(ascii: "\"") { quoted.append(byte) }
        }
        quoted.append(UInt8(ascii: "\""))
        return String(decoding: quoted, as: UTF8.self)
    }

    /// A CREATE statement with another name for what it creates.
    package static func definition(_ statement: String, named name: String, in schema: String = "public") -> String {
        let source = SourceText(statement)
        guard let header = CreateHeader(statement), let range: Range<Int> = source.rangeOfName(at: header.name.location)
        else { return statement }
        guard header.kind == .function else { return source.applying([TextEdit(range, with: typed(name, in: schema))]) }
        // A function's own search path may begin with another schema than `public`.
        let isQualified: Bool = header.name.qualifier != nil || schema != Namespace.standard
        let whole: String = (isQualified ? typed(schema) + "." : "") + typed(String(name.prefix { $0 != "(" }))
        return source.applying([TextEdit(range, with: whole)])
    }
}
