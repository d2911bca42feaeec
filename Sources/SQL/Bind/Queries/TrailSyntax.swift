internal import Dataflow

/// A recursive query that walks a graph can ask SQL to track how each row was reached:
/// `SEARCH DEPTH FIRST BY id SET seq` adds a column to sort by, and `CYCLE id SET is_cycle USING path` detects loops.
/// This type is one such parsed clause, here called a *trail*. It also implements the clause, by rewriting the syntax
/// of the query's base and recursive step so that they compute the added columns. ``QueryBinder`` then compiles an
/// ordinary recursive query.
struct TrailSyntax: Sendable {
    enum Kind {
        case depth, breadth
        case cycle(mark: String, yes: ExpressionSyntax, no: ExpressionSyntax)
    }

    let kind: Kind
    let columns: [String]
    /// The name of the added column, which has the path or the order.
    let name: String
    let location: Int

    var names: [String] { if case .cycle(let mark, _, _) = kind { [mark, name] } else { [name] } }

    private func made(_ kind: ExpressionSyntax.Kind) -> ExpressionSyntax {
        ExpressionSyntax(kind: kind, location: location)
    }

    private func column(_ name: String, of table: String? = nil) -> ExpressionSyntax {
        made(.column(qualifier: table, name: name))
    }

    /// The expressions for the added columns (``names``). In the recursive step, the column ``name`` holds the value of
    /// the previous row.
    private func values(isFirst: Bool) -> [ExpressionSyntax] {
        let fields: [ExpressionSyntax] = columns.map { column($0) }
        let own: ExpressionSyntax = made(.array([made(.row(fields))]))
        let path: ExpressionSyntax = isFirst ? own : made(.binary("||", column(name), own))
        switch kind {
        case .depth: return [path]
        case .breadth:
            let depth: ExpressionSyntax.Kind =
                isFirst ? .integer(0) : .binary("+", made(.field(column(name), "f1")), made(.integer(1)))
            return [made(.row([made(depth)] + fields))]
        case .cycle(_, let yes, let no):
            let repeats: ExpressionSyntax = made(
                isFirst ? .boolean(false) : .arrayQuantified("=", made(.row(fields)), column(name), isAll: false))
            return [made(.branches(operand: nil, [(repeats, yes)], otherwise: no)), path]
        }
    }

    /// Rewrites the base (`isFirst`) or the step, so that it returns its own columns, called `names`, and then the
    /// columns of all trails.
    static func adding(to part: QuerySyntax, of table: CommonTableSyntax, _ names: [String], isFirst: Bool)
        throws(Failure) -> QuerySyntax
    {
        var all: [String] = names
        for trail in table.trails {
            if let unknown: String = trail.columns.first(where: { !names.contains($0) }) {
                throw Failure(.syntaxError, "column \"\(unknown)\" not in WITH query column list", at: trail.location)
            }
            for name in trail.names {
                guard !all.contains(name) else {
                    throw Failure(
                        .syntaxError, "column name \"\(name)\" already used in WITH query column list",
                        at: trail.location)
                }
                all.append(name)
            }
        }
        let alias = AliasSyntax(name: table.name, columns: names + (isFirst ? [] : table.trails.map(\.name)))
        let values: [ExpressionSyntax] =
            names.indices.map { table.trails[0].made(.input($0)) }
            + table.trails.flatMap { $0.values(isFirst: isFirst) }
        return QuerySyntax(
            items: zip(values, all).map { ($0, $1) },
            from: [.subquery(isFirst ? part : try passingOn(part, table), alias, isLateral: false)])
    }

    /// The step, which also gives the trails of the row before, and leaves out rows that close a cycle.
    private static func passingOn(_ step: QuerySyntax, _ table: CommonTableSyntax) throws(Failure) -> QuerySyntax {
        func alias(in element: FromSyntax) -> String? {
            switch element {
            case .relation(let name, let alias) where name.qualifier == nil && name.name == table.name:
                alias?.name ?? name.name
            case .join(let left, let right, _, _, nil): alias(in: left) ?? alias(in: right)
            default: nil
            }
        }
        guard case .select(var select) = step.body, let own: String = select.from.lazy.compactMap(alias).first else {
            throw Failure(
                .featureNotSupported,
                "with a SEARCH or CYCLE clause, the recursive reference to WITH query \"\(table.name)\" must be at the top level of its right-hand SELECT",
                at: table.location)
        }
        for trail in table.trails {
            select.items.append((trail.column(trail.name, of: own), nil))
            guard case .cycle(let mark, let yes, _) = trail.kind else { continue }
            let isOpen: ExpressionSyntax = trail.made(.binary("<>", trail.column(mark, of: own), yes))
            select.condition = select.condition.map { trail.made(.and([isOpen, $0])) } ?? isOpen
        }
        var result: QuerySyntax = step
        result.body = .select(select)
        return result
    }
}
