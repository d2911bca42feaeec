package import Dataflow

/// To enforce a unique key or a foreign key, a write must compute the key's values for each row and look them up in a
/// table. A `TableKey` describes such a key: the columns or expressions of a unique constraint or index, or of one side
/// of a foreign key. They are kept both as SQL text, for the generated look-up queries, and compiled, to compute the
/// values. A row with a NULL in the key equals no other row, unless ``hasEqualNulls`` is set.
///
/// The file also has ``ForeignKey``, a pair of such keys, and finds the keys of a table in the catalog.
package struct TableKey: Sendable {
    /// The name of the key's constraint or index.
    package let name: String
    package let table: Relation
    /// The key's columns or expressions, as SQL.
    package let parts: [String]
    package var deferral: String?
    /// The parts, bound.
    let expressions: [Expression]
    /// The WHERE of an index.
    var predicate: (text: String, condition: Expression)?
    /// With NULLS NOT DISTINCT, each part is compared inside an array.
    package var hasEqualNulls: Bool = false
    /// What is compared, over the table's columns. It is NULL for rows that the predicate leaves out.
    package var values: [Expression]

    /// The columns that it depends on.
    package var columns: Set<Int> { values.reduce(into: []) { $0.formUnion($1.columns) } }

    var compared: [String] { parts.map { hasEqualNulls ? "ARRAY[\($0)]" : $0 } }

    /// Whether the primary key alone keeps its values unique.
    package var coversKey: Bool {
        !table.key.isEmpty && Set(expressions.compactMap(\.columnIndex)).isSuperset(of: table.key)
    }
}

extension TableKey {
    package init(_ constraint: Constraint, _ columns: [Int], of table: Relation) {
        let values: [Expression] = columns.map { .column($0, type: table.columns[$0].type) }
        self.init(
            name: constraint.name, table: table, parts: columns.map { SQLText.typed(table.columns[$0].name) },
            deferral: constraint.deferral, expressions: values, values: values)
    }

    init(_ index: RelationIndex, of table: Relation) throws(Failure) {
        let source = SourceText(index.definition)
        let syntax = IndexSyntax(index.definition)
        let parts: [String] = syntax.keys.map { source[$0] }
        func bind(_ part: String) throws(Failure) -> Expression {
            if let place: Int = table.columns.firstIndex(where: { $0.name == part }) {
                return .column(place, type: table.columns[place].type)
            }
            return try DeepStack.run { () throws(Failure) in try table.value(inKey: try ExpressionSyntax(stored: part))
            }
        }
        self.init(name: index.name, table: table, parts: parts, expressions: try parts.map(bind), values: [])
        hasEqualNulls = syntax.hasEqualNulls
        values = hasEqualNulls ? try compared.map(bind) : expressions
        for value in values { try Resolution.checkEquality(of: value.type, at: -1) }
        guard let written: String = syntax.predicate.map({ source[$0] }) else { return }
        let condition: Expression = try bind(written)
        guard condition.type == .boolean else {
            throw Failure(.datatypeMismatch, "argument of WHERE must be type boolean, not type \(condition.type.name)")
        }
        predicate = (written, condition)
        values = values.map {
            .branches(
                [Expression.Branch(condition: condition, value: $0)], otherwise: .literal(.null, type: $0.type),
                type: $0.type)
        }
    }
}

/// A foreign key that statements enforce.
package struct ForeignKey: Sendable {
    package let constraint: Constraint
    package let child: TableKey
    package let parent: TableKey

    package init?(_ constraint: Constraint, of table: Relation, _ catalog: Catalog) {
        guard constraint.isEnforced == true, let id: RelationID = constraint.target,
            let target: Relation = id == table.id ? table : catalog[id]
        else { return nil }
        self.constraint = constraint
        child = TableKey(constraint, constraint.columns, of: table)
        parent = TableKey(constraint, constraint.targetColumns, of: target)
    }
}

extension Catalog {
    /// The constraints and unique indexes that a write to the table must know.
    package func rules(of id: RelationID) -> Set<TableRule> { state.rules(of: id) }

    /// The foreign keys that refer to a table.
    func foreignKeys(to id: RelationID) -> [ForeignKey] {
        entries(with: .refers(id)).flatMap { table in
            (table.constraints ?? []).filter { $0.target == id }.compactMap { ForeignKey($0, of: table, self) }
        }
    }
}

extension Relation {
    /// The primary key, and then those of constraints and indexes.
    package var uniqueKeys: [TableKey] {
        var all: [TableKey] = allConstraints.filter { $0.kind == .primaryKey || $0.kind == .unique }.map {
            TableKey($0, $0.columns, of: self)
        }
        for index in indexes ?? [] where index.isUnique {
            // Earlier software versions accepted any expression, and said that they would not enforce it. Such an index
            // is skipped.
            do { all.append(try TableKey(index, of: self)) } catch { continue }
        }
        return all
    }

    /// An expression of a unique index. It is the same in all sessions.
    func value(inKey syntax: ExpressionSyntax, as alias: String? = nil) throws(Failure) -> Expression {
        let binder: ExpressionBinder = ExpressionBinder(
            scope: Scope(columns: scopeColumns(as: alias ?? localName)), clause: "index expressions")
        let value: Expression = try TextStyle.standard.apply { () throws(Failure) in try binder.value(syntax) }
        guard !value.isVolatile, !value.readsClock else {
            throw Failure(.invalidObjectDefinition, "functions in index expression must be marked IMMUTABLE")
        }
        return value
    }
}
