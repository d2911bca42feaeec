internal import Dataflow

/// `LIKE name INCLUDING …` among the columns of a table.
struct LikeSyntax: Sendable {
    /// By its bit in PostgreSQL's parser.
    enum Part: UInt32 { case comments = 1, constraints = 4, defaults = 8, generated = 16, identity = 32, indexes = 64 }

    var name: NameSyntax
    var options: UInt32

    func includes(_ part: Part) -> Bool { options & part.rawValue != 0 }
}

extension StatementBinder {
    /// The table is kept with each LIKE written out, so that it does not depend on the other relation.
    func create(withLikes table: CreateTableSyntax) throws(Failure) -> BoundStatement {
        let bytes: [UInt8] = Array(text.utf8)
        let tokens: ArraySlice<Token> = Lexer.tokens(bytes).drop { !$0.isWord("create", in: bytes) }
        let list: ArraySlice<Token> = tokens.drop { !$0.isSymbol("(") }.bracketed
        var (lines, likes, comments): ([String], ArraySlice<LikeSyntax>, [String: String]) = ([], table.likes[...], [:])
        for item in list.items {
            guard item.first?.isWord("like", in: bytes) == true, let like: LikeSyntax = likes.popFirst() else {
                lines.append(SQLText.text(of: item, in: bytes))
                continue
            }
            let model: Relation = try readable(like.name)
            lines += try columns(of: model, like) + constraints(of: model, like)
            if like.includes(.comments) { comments.merge(model.columnComments ?? [:]) { first, _ in first } }
        }
        let whole: String =
            SQLText.text(of: tokens[..<list.startIndex], in: bytes) + lines.joined(separator: ", ")
            + SQLText.text(of: tokens[list.endIndex...], in: bytes)
        let created: BoundStatement
        do throws(Failure) {
            let binder: StatementBinder = StatementBinder(
                catalog: catalog, connectors: connectors, text: whole, isExplained: isExplained)
            guard case .createTable(var own) = try StatementParser.stored(whole) else {
                throw Failure(.internalError, "\(whole) creates no table")
            }
            own.formerTopic = table.formerTopic
            created = try binder.create(own)
        } catch {
            // Its place is in a text that the client has not written.
            throw Failure(error.code, error.message, hint: error.hint, detail: error.detail)
        }
        guard case .create(var deployment, let ifNotExists) = created, !comments.isEmpty else { return created }
        deployment.relation.columnComments = comments
        return .create(deployment, ifNotExists: ifNotExists)
    }

    private func columns(of model: Relation, _ like: LikeSyntax) throws(Failure) -> [String] {
        let definition: Definition = Definition(model, catalog)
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
