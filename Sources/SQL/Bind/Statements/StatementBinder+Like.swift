internal import Dataflow

// Binds `CREATE TABLE … (LIKE other)`. The clause is replaced in the statement's text by the columns and constraints
// that it copies, and the result is bound as an ordinary table. So the stored definition does not depend on the other
// relation.

/// `LIKE name INCLUDING …` among the columns of a table.
struct LikeSyntax: Sendable {
    /// The parts that LIKE can copy. Each raw value is the part's bit in PostgreSQL's parser.
    enum Part: UInt32 { case comments = 1, constraints = 4, defaults = 8, generated = 16, identity = 32, indexes = 64 }

    var name: NameSyntax
    var options: UInt32

    func includes(_ part: Part) -> Bool { options & part.rawValue != 0 }
}

extension StatementBinder {
    /// The table is kept with each LIKE written out, so that it does not depend on the other relation.
    func create(withLikes table: CreateTableSyntax) throws(Failure) -> BoundStatement {
        let source = SourceText(text)
        var edits: [TextEdit] = []
        var comments: [String: String] = [:]
        var styles: [String: TextStyle] = [:]
        let items: [Range<Int>] = source.items(after: table.name.location)
        for like in table.likes {
            guard let item: Range<Int> = items.first(where: { $0.contains(like.name.location) }) else { continue }
            let model: Relation = try readable(like.name)
            let lines: [String] = try columns(of: model, like) + constraints(of: model, like)
            edits.append(TextEdit(item, with: lines.joined(separator: ", ")))
            let style: TextStyle = model.definitionStyle(in: catalog)
            for column in model.columns { styles[column.name] = style }
            if like.includes(.comments) { comments.merge(model.columnComments ?? [:]) { first, _ in first } }
        }
        // EXPLAIN may stand before the statement.
        let start: Int = source.end(ofKeyword: "create", from: 0).map { $0 - "create".utf8.count } ?? 0
        let (whole, style): (String, TextStyle) = try keepingMeaning(
            of: source.applying(edits, in: start..<source.range.upperBound), copied: styles)
        let created: BoundStatement
        do throws(Failure) {
            let binder: StatementBinder = StatementBinder(
                catalog: catalog, connectors: connectors, text: whole, isExplained: isExplained)
            guard case .createTable(var own) = try StatementParser.stored(whole) else {
                throw Failure(.internalError, "\(whole) creates no table")
            }
            own.formerTopic = table.formerTopic
            created = try style.apply { () throws(Failure) in try binder.create(own) }
        } catch {
            // The error's location is in a text that the client has not written, so it is left out.
            throw Failure(error.code, error.message, hint: error.hint, detail: error.detail)
        }
        guard case .create(var deployment, let ifNotExists) = created, !comments.isEmpty else { return created }
        deployment.relation.columnComments = comments
        return .create(deployment, ifNotExists: ifNotExists)
    }

    /// The statement and its settings, such that copied defaults and generated columns mean what they do in their
    /// tables.
    ///
    /// - Parameter copied: by the name of each copied column, the settings of its table.
    private func keepingMeaning(of text: String, copied: [String: TextStyle]) throws(Failure) -> (String, TextStyle) {
        let session: TextStyle = TextStyle.current ?? .standard
        let others: [TextStyle] = copied.sorted { $0.key < $1.key }.map(\.value).reduce(into: []) { found, style in
            if style != session, !found.contains(style) { found.append(style) }
        }
        guard !others.isEmpty, let written = DefinitionSyntax(text), let table: CreateTableSyntax = written.table else {
            return (text, session)
        }
        let found = try TableExpressions(table, catalog).reconciling(written, [session] + others, catalog) { owner in
            if case .column(let index) = owner { copied[table.columns[index].name] ?? session } else { session }
        }
        guard let found else {
            throw Failure(
                .objectNotInPrerequisiteState,
                "the defaults and generated columns that LIKE copies compute in another time zone or date order than the other ones of \"\(table.name.name)\"",
                hint:
                    "SHOW CREATE shows the settings of each table. Set them first, or name the zones with AT TIME ZONE."
            )
        }
        return found
    }

    private func columns(of model: Relation, _ like: LikeSyntax) throws(Failure) -> [String] {
        let definition = DefinitionPrinter(model, catalog)
        let written: [String] = model.schema == nil ? [] : definition.columns(try definition.tableSyntax())
        let varchars: Set<String> = model.varcharColumns
        return model.columns.enumerated().map { place, column in
            let rule: String = model.schema == nil || column.isNullable ? "" : " NOT NULL"
            let hasDefault: Bool =
                column.identity?.kind == .serial || column.writtenDefault != nil || column.sequence != nil
            let isWanted: Bool =
                hasDefault
                ? like.includes(.defaults)
                : column.identity != nil && like.includes(.identity)
                    || column.generated != nil && like.includes(.generated)
            if isWanted, place < written.count {
                return written[place] + (written[place].uppercased().hasSuffix(rule) ? "" : rule)
            }
            let brackets: String = column.type.element == nil ? "" : "[]"
            let isOpen: Bool = (column.type.element ?? column.type) == .character && column.modifier == nil
            let type: String =
                varchars.contains(column.name) && column.modifier == nil
                ? "varchar" + brackets : isOpen ? "bpchar" + brackets : column.declaredType
            return "\(SQLText.typed(column.name)) \(type)\(rule)"
        }
    }

    private func constraints(of model: Relation, _ like: LikeSyntax) throws(Failure) -> [String] {
        if like.includes(.indexes), let index: RelationIndex = model.indexes?.first {
            throw .unsupported(
                "LIKE with a copy of index \"\(index.name)\"", at: like.name.location,
                hint: "Add EXCLUDING INDEXES, name the primary key, and run CREATE INDEX afterwards.")
        }
        guard model.schema != nil else { return [] }
        return model.allConstraints.compactMap { constraint -> String? in
            guard constraint.kind != .foreignKey, like.includes(constraint.kind == .check ? .constraints : .indexes)
            else { return nil }
            let head: String = constraint.kind == .check ? "CONSTRAINT \(constraint.typedName) " : ""
            return head + constraint.definition(of: model, in: catalog)
        }
    }
}
