internal import Dataflow

/// When a user renames, adds or drops a column of a table, the stored SQL of the views and policies that read the table
/// must go on meaning the same. This type edits such a query's text. A *read* is one mention of a relation in the
/// query's FROM clauses.
///
/// Replacing the renamed references is often not enough: a new name may hide an outer column or an alias, `*` and
/// `NATURAL` follow the columns, and `USING` needs one name on both sides. The editor does not try to foresee such
/// clashes. It makes the smallest edit, resolves the result's names against the new columns, and tries the next larger
/// edit unless every name resolves as before.
struct ColumnEditor {
    /// The ways to edit a query, from the smallest edit to the largest.
    enum Method: CaseIterable {
        /// Replaces the references, gives the items of select lists their former names as aliases, and writes out `*`.
        case replacing
        /// Also puts the table's name before each column whose name the change introduces.
        case qualifying
        /// Leaves the references alone, and gives the columns their former names in FROM: `orders AS orders (id,
        /// amount)`.
        case aliasing
        /// Reads the relation through a sub-query that has the former columns. The query then no longer knows its key.
        case wrapping
    }

    struct Edited {
        let text: String
        let references: References
    }

    private let source: SourceText
    private let references: References
    private let reads: [(read: References.Read, change: RelationChange)]

    init(_ source: SourceText, _ references: References, _ changes: [RelationChange]) {
        self.source = source
        self.references = references
        reads = changes.filter { !$0.keepsColumns }.flatMap { change in
            references.reads(of: change.old.id).map { ($0, change) }
        }
    }

    /// False if the text needs no edit, and no name in it can come to stand for something else.
    var mayBeAffected: Bool { reads.contains { !$0.change.introducedNames.isEmpty } || !edits(.replacing).isEmpty }

    /// Returns the query as edited by the first method that keeps its meaning, or nil if no method does.
    ///
    /// - Parameter bind: binds a text as if the changes were made.
    func firstThatKeepsMeaning(of methods: [Method], bind: (String) throws(Failure) -> References) -> Edited? {
        var tried: Set<String> = []
        for method in methods {
            let text: String = source.applying(edits(method))
            guard tried.insert(text).inserted, case .success(let new) = Result(catching: { try bind(text) }) else {
                continue
            }
            // A sub-query shows nothing but the former columns, so no name outside of it can tell the difference.
            if method == .wrapping || references.resolvesAlike(new) { return Edited(text: text, references: new) }
        }
        return nil
    }

    private func edits(_ method: Method) -> [TextEdit] {
        guard method != .wrapping else { return reads.flatMap { wrapping($0.read, $0.change) } }
        var edits: [TextEdit] = []
        var newNames: [ColumnOrigin: String] = [:]
        var reshaped: Set<Int> = []
        for (read, change) in reads {
            let names: [String] = visibleNames(of: read, after: change, keepingOld: method == .aliasing)
            edits += aliasing(read, change, as: names)
            let former: [String] = read.visibleNames
            for (column, name) in zip(change.columns, names) {
                guard let index: Int = column.oldIndex, former[index] != name else { continue }
                newNames[ColumnOrigin(read: read.range.lowerBound, index: index)] = name
            }
            if names != former { reshaped.insert(read.range.lowerBound) }
        }
        let qualified: Set<String> = method == .qualifying ? Set(reads.flatMap(\.change.introducedNames)) : []
        return edits + replacingNames(newNames, qualifying: qualified) + writingOutStars(over: reshaped, newNames)
    }

    // MARK: References

    private func replacingNames(_ newNames: [ColumnOrigin: String], qualifying qualified: Set<String>) -> [TextEdit] {
        var edits: [TextEdit] = []
        var replaced: Set<String> = []
        for reference in references.columnNames.values {
            let old: String = reference.column.name
            let new: String = reference.column.origin.flatMap { newNames[$0] } ?? old
            let table: String? = reference.qualifiers.isEmpty && qualified.contains(new) ? reference.column.table : nil
            if new != old { replaced.insert(old) }
            if new != old || table != nil { edits.append(TextEdit(reference.range, with: Self.typed(new, of: table))) }
        }
        for (location, name) in references.derivedNames where replaced.contains(name) {
            // A plain column of another table may have the same name, and keeps it.
            if let plain = references.columnNames[location], plain.column.origin.flatMap({ newNames[$0] }) == nil {
                continue
            }
            guard let end: Int = source.endOfSelectItem(containing: location) else { continue }
            edits.append(TextEdit(inserting: " AS \(SQLText.typed(name))", at: end))
        }
        return edits
    }

    private func writingOutStars(over reads: Set<Int>, _ newNames: [ColumnOrigin: String]) -> [TextEdit] {
        references.stars.values.compactMap { star in
            guard star.columns.contains(where: { $0.origin.map { reads.contains($0.read) } == true }) else {
                return nil
            }
            let items: [String] = star.columns.map { column in
                let name: String = column.origin.flatMap { newNames[$0] } ?? column.name
                return Self.item(name, of: star.isQualified ? column.table : nil, as: column.name)
            }
            let list: String = items.joined(separator: ", ")
            return TextEdit(star.range, with: star.isKeyword ? "SELECT \(list) FROM" : list)
        }
    }

    // MARK: Reads

    /// The names under which the query is to see the new columns of a read.
    private func visibleNames(of read: References.Read, after change: RelationChange, keepingOld: Bool) -> [String] {
        guard case .item(let alias) = read.position else { return change.columns.map(\.name) }
        let former: [String] = read.visibleNames
        var taken: Set<String> = keepingOld ? namesInUse : []
        return change.columns.map { column in
            if let index: Int = column.oldIndex {
                return keepingOld || index < alias?.columns.count ?? 0 ? former[index] : column.name
            }
            var name: String = column.name
            var number: Int = 0
            while !taken.insert(name).inserted {
                number += 1
                name = DerivedName.fitting("\(column.name)_\(number)")
            }
            return name
        }
    }

    /// The names that an added column could clash with.
    private var namesInUse: Set<String> {
        Set(references.reads.values.flatMap(\.visibleNames) + references.outputs.joined())
            .union(references.columnNames.values.map(\.column.name))
    }

    /// The edit that gives the columns of a read these names. Empty if they have them without one.
    private func aliasing(_ read: References.Read, _ change: RelationChange, as names: [String]) -> [TextEdit] {
        guard case .item(let alias) = read.position else { return [] }
        let count: Int = names.indices.last { names[$0] != change.columns[$0].name }.map { $0 + 1 } ?? 0
        let written: [String] = alias?.columns ?? []
        if count <= written.count, names.starts(with: written) { return [] }
        guard let range: Range<Int> = rangeOfAlias(of: read) else { return [] }
        let list: String = count == 0 ? "" : " (\(names.prefix(count).map(SQLText.typed).joined(separator: ", ")))"
        return [TextEdit(range, with: " AS \(SQLText.typed(alias?.name ?? read.name.name))\(list)")]
    }

    private func wrapping(_ read: References.Read, _ change: RelationChange) -> [TextEdit] {
        let location: Int = read.range.lowerBound
        let used = Set(references.usedColumns.filter { $0.read == location }.map(\.index))
        let former: [String] = read.visibleNames
        let newNames: [Int: String] = change.newNames
        // An alias of a window names the columns by their positions.
        let needsAll: Bool = references.wholeRows.contains(location) || read.hasAliasList
        var items: [String] = former.indices.compactMap { index in
            guard needsAll || used.contains(index) else { return nil }
            return newNames[index].map { Self.item($0, of: nil, as: former[index]) }
        }
        items += used.filter { $0 >= former.count }.sorted().map { TableSchema.metadataColumns[$0 - former.count].name }
        let query: String = "(SELECT \(items.isEmpty ? "1" : items.joined(separator: ", ")) FROM \(source[read.range]))"
        switch read.position {
        case .item(let alias):
            let keyword: Range<Int>? = source.tableKeyword(before: location)
            let end: Int = rangeOfAlias(of: read)?.upperBound ?? read.range.upperBound
            let name: String = SQLText.typed(alias?.name ?? read.name.name)
            return [TextEdit(location..<end, with: "\(query) AS \(name)")]
                + (keyword.map { [TextEdit($0, with: "SELECT * FROM")] } ?? [])
        case .argument:
            let alias: TextEdit? = read.placeOfMissingAlias(in: source).map {
                TextEdit(inserting: " AS \(SQLText.typed(read.name.name))", at: $0)
            }
            return [TextEdit(read.range, with: query)] + [alias].compactMap(\.self)
        }
    }

    /// Returns the range after the name of a read, up to the end of its alias. nil if the alias stands elsewhere.
    private func rangeOfAlias(of read: References.Read) -> Range<Int>? {
        let start: Int = read.range.upperBound
        guard case .item(let alias?) = read.position else { return start..<start }
        return source.end(of: alias, after: start).map { start..<$0 }
    }

    private static func typed(_ name: String, of table: String?) -> String {
        (table.map { SQLText.typed($0) + "." } ?? "") + SQLText.typed(name)
    }

    private static func item(_ name: String, of table: String?, as alias: String) -> String {
        typed(name, of: table) + (name == alias ? "" : " AS \(SQLText.typed(alias))")
    }
}

extension References.Read {
    /// The names under which the query sees the declared columns of the relation.
    fileprivate var visibleNames: [String] {
        let names: [String] = relation.columns.map(\.name)
        guard case .item(let alias?) = position else { return names }
        return alias.columns + names.dropFirst(alias.columns.count)
    }

    /// Whether an alias names the columns by their positions.
    var hasAliasList: Bool {
        switch position {
        case .item(let alias), .argument(_, let alias): alias?.columns.isEmpty == false
        }
    }
}
