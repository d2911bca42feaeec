internal import Dataflow

/// To rename a column or to compare two versions of a view, Dataprism must know what each name in the stored SQL stands
/// for. It finds out by running the binder, the compiler stage that resolves names, over that SQL with this recorder
/// attached. The binder reports each relation, column, `*`, type and function that it resolves, and the recorder
/// collects them as ``References``. Ordinary statements are bound without a recorder.
///
/// The binder also resolves syntax nodes that it has made itself, and binds some nodes twice. So a name counts only if
/// the text has it at the node's location, and a second note for a location replaces the first.
final class ReferenceRecorder {
    private(set) var references = References()
    private let source: SourceText
    private let assumedChanges: [RelationID: RelationChange]

    /// - Parameter changes: the binder sees these relations with their new columns. Origins keep the old indexes, so the
    ///   references can be compared with those from before the changes.
    init(_ source: SourceText, assuming changes: [RelationChange] = []) {
        self.source = source
        assumedChanges = Dictionary(changes.map { ($0.old.id, $0) }) { $1 }
    }

    /// Notes that the query reads a relation. Returns the relation's rows, and its columns with their origins set.
    /// Returns nil if the text has no such name.
    func note(_ relation: Relation, named name: NameSyntax, _ rows: Plan, _ columns: [Scope.Column])
        -> (plan: Plan, columns: [Scope.Column])?
    {
        guard let range: Range<Int> = source.rangeOfName(at: name.location),
            !source.hasArguments(after: range.upperBound)
        else { return nil }
        references.reads[name.location] = References.Read(relation: relation, name: name, range: range)
        var columns: [Scope.Column] = columns
        for index in columns.indices { columns[index].origin = ColumnOrigin(read: name.location, index: index) }
        guard let change: RelationChange = assumedChanges[relation.id] else { return (rows, columns) }
        // Only the names matter here, so an added column may have any type.
        let added = Scope.Column(
            name: "", type: .text, isNullable: true, origin: ColumnOrigin(read: name.location, index: -1))
        let changed: [Scope.Column] =
            change.columns.map { new in
                var column: Scope.Column = new.oldIndex.map { columns[$0] } ?? added
                column.name = new.name
                return column
            } + columns.dropFirst(relation.columns.count)
        let values: [Expression] = changed.map { column in
            guard let index: Int = column.origin?.index, index >= 0 else { return .literal(.null, type: column.type) }
            return .column(index, type: column.type)
        }
        return (.project(rows, values), changed)
    }

    func note(_ position: References.Read.Position, ofReadAt location: Int) {
        references.reads[location]?.position = position
    }

    func note(_ object: References.Object, at location: Int) {
        if source.rangeOfName(at: location) != nil { references.objects[location] = object }
    }

    /// Notes that the expression at `location` is this column, or is a whole row that has it.
    func note(_ column: Scope.Column, at location: Int) {
        let parts: [SourceText.NamePart] = source.name(at: location)
        guard let last: SourceText.NamePart = parts.last, references.stars[location] == nil else { return }
        if let field: SourceText.NamePart = source.field(after: last.range.upperBound), field.name == column.name,
            last.name == "*" || last.name == column.table
        {
            references.columnNames[location] = .init(column: .init(column), range: field.range, qualifiers: [last])
        } else if last.name == column.name {
            references.columnNames[location] = .init(
                column: .init(column), range: last.range, qualifiers: parts.dropLast())
        } else if let origin: ColumnOrigin = column.origin {
            references.wholeRows.insert(origin.read)
        }
    }

    /// Notes that a name in ORDER BY or GROUP BY stands for an item of the select list.
    func note(outputNamed name: String, at location: Int) {
        note(Scope.Column(name: name, type: .text, isNullable: true), at: location)
    }

    func note(starAt location: Int, for columns: [Scope.Column], isQualified: Bool) {
        // The star that `TABLE name` stands for has no location.
        let keyword: Range<Int>? = columns.first?.origin.flatMap { source.tableKeyword(before: $0.read) }
        guard let range: Range<Int> = location < 0 ? keyword : source.rangeOfName(at: location),
            location < 0 || source.name(at: location).last?.name == "*"
        else { return }
        references.stars[range.lowerBound] = References.Star(
            range: range, columns: columns.map(References.Column.init), isQualified: isQualified,
            isKeyword: location < 0)
    }

    func note(implied columns: [Scope.Column]) { references.implied += columns.compactMap(\.origin) }

    func note(_ select: SelectSyntax, giving columns: [BoundQuery.Column]) {
        // A select list that nobody has written, such as that of an expectation's CHECK, follows its table.
        let isWritten: Bool =
            select.items.contains { $0.expression.location >= 0 }
            || select.from.first.flatMap { source.tableKeyword(before: $0.location) } != nil
        if isWritten { references.outputs.append(columns.map(\.name)) }
        for (expression, alias) in select.items where alias == nil {
            if case (let name, true) = expression.columnName() { references.derivedNames[expression.location] = name }
        }
    }
}

extension References.Column {
    fileprivate init(_ column: Scope.Column) {
        self.init(table: column.table, name: column.name, origin: column.origin)
    }
}
