internal import Dataflow

/// The syntax tree of a CREATE statement, together with its text.
///
/// Dataprism must often inspect a CREATE statement before it can compile it: the statements of a pipeline file, for
/// example, name tables that do not exist yet. This type needs no catalog, because it resolves no name. It gives the
/// statement's kind, query and options, lists the names that the statement mentions, so that statements can be ordered
/// by their dependencies, and tells whether two statements differ in more than their formatting.
package struct DefinitionSyntax {
    enum Body {
        case table(CreateTableSyntax)
        /// A plain or a materialized view.
        case view(CreateViewSyntax)
        case expectation(CreateExpectation)
        case alert(CreateAlert)
        case sink(CreateSink)
        case function(FunctionSyntax)
        case type(CreateType)
    }

    let header: CreateHeader
    /// The statement without `OR REPLACE`. The locations of the tree refer to it.
    let source: SourceText
    let body: Body

    /// Returns nil if the statement defines nothing, or has a syntax error. That error is reported when the statement
    /// is compiled.
    package init?(_ statement: String) {
        do throws(Failure) { self = try DeepStack.run { () throws(Failure) in try Self(parsing: statement) } } catch {
            return nil
        }
    }

    /// Parses the statement. Call this on a compiler's thread, which has a deep stack.
    init(parsing statement: String) throws(Failure) {
        let refusal = Failure(.internalError, "the stored statement is not a CREATE statement")
        guard let written = CreateHeader(statement) else { throw refusal }
        // The parser's locations count from the first word.
        let whole = SourceText(written.plain)
        let text: String = whole[whole.trimming(whole.range) ?? whole.range]
        header = text.utf8.count == statement.utf8.count ? written : CreateHeader(text) ?? written
        source = text.utf8.count == written.plain.utf8.count ? whole : SourceText(text)
        switch try StatementParser.stored(text) {
        case .createTable(let table): body = .table(table)
        case .createView(let view): body = .view(view)
        case .own(let create as CreateSource): body = .table(create.table)
        case .own(let create as CreateTableWithoutColumns): body = .table(create.table)
        case .own(let create as CreateExpectation): body = .expectation(create)
        case .own(let create as CreateAlert): body = .alert(create)
        case .own(let create as CreateSink): body = .sink(create)
        case .own(let create as CreateFunction): body = .function(create.syntax)
        case .own(let create as CreateType): body = .type(create)
        default: throw refusal
        }
    }

    var kind: DefinitionKind { header.kind }

    var table: CreateTableSyntax? { if case .table(let table) = body { table } else { nil } }

    /// The statement without `OR REPLACE`.
    package var text: String { source.text }

    /// The columns that a table declares itself. Empty for other kinds.
    package var columnNames: [String] { table?.columns.map(\.name) ?? [] }

    /// Whether the statement creates a table that takes columns from another table with `LIKE`.
    package var hasLike: Bool { table?.likes.isEmpty == false }

    /// The query whose rows the relation has or watches.
    var query: QuerySyntax? {
        switch body {
        case .view(let view): view.query
        case .expectation(let expectation): expectation.view.query
        case .alert(let alert): alert.query
        case .table, .sink, .function, .type: nil
        }
    }

    /// The options in the statement's `WITH (…)`, in the order of the text.
    var options: [OptionSyntax] {
        switch body {
        case .table(let table): table.options
        case .view(let view): view.options
        case .expectation(let expectation): expectation.options
        case .alert(let alert): alert.options
        case .sink(let sink): sink.allOptions
        case .function(let function): function.recorded ?? []
        case .type: []
        }
    }

    package func option(_ name: String) -> String? { options.last { $0.name == name }?.value }

    /// The nodes of one type anywhere in its tree.
    func nodes<Node>(_ type: Node.Type) -> [Node] { onDeepStack { SyntaxShape.nodes(type, in: body) } ?? [] }

    /// A name in the tree that may stand for something in the catalog.
    struct Mention {
        enum Role {
            case relation
            /// A relation, unless it is a table of WITH, or a column that a function in FROM takes.
            case possibleRelation
            case type
            case function
        }

        let name: NameSyntax
        let role: Role
    }

    /// The names in the statement that compiling it would look up in the catalog.
    var mentions: [Mention] {
        let commonTables = Set(nodes(CommonTableSyntax.self).map(\.name))
        var arguments: [NameSyntax] = []
        let relations: [NameSyntax] = nodes(NameSyntax.self).filter { $0.location != header.name.location }
        var calls: [(name: String, location: Int)] = []
        for node in nodes(ExpressionSyntax.self) {
            if case .call(let call) = node.kind { calls.append((call.name, node.location)) }
        }
        for case .function(let function, _, let location) in nodes(FromSyntax.self) {
            calls += function.calls.map { ($0.name, location) }
            // The first argument of a window function such as `tumble` is a relation. So is that of a plug-in's
            // processor, whose name is not known here. Hence the first argument of any call in FROM may be one.
            guard let input: ExpressionSyntax = function.calls.first?.arguments.first,
                case .column(let qualifier, let name) = input.kind
            else { continue }
            arguments.append(NameSyntax(qualifier: qualifier, name: name, location: input.location))
        }
        var all: [Mention] = relations.map { name in
            let mayBeHidden: Bool = name.qualifier == nil && commonTables.contains(name.name)
            return Mention(name: name, role: mayBeHidden ? .possibleRelation : .relation)
        }
        all += arguments.map { Mention(name: $0, role: .possibleRelation) }
        all += calls.map { Mention(name: NameSyntax(dotted: $0.name, at: $0.location), role: .function) }
        return all
            + nodes(TypeSyntax.self).map { Mention(name: NameSyntax(dotted: $0.name, at: $0.location), role: .type) }
    }

    /// Whether both have equal trees and options, apart from the names that they create. Other names are compared by the
    /// references, if these have them, and otherwise as they are written.
    func hasSameTree(
        as other: DefinitionSyntax, references: (own: References, other: References) = (References(), References()),
        ignoring options: Set<String> = []
    ) -> Bool {
        kind == other.kind
            && onDeepStack { shape(references.own, options) == other.shape(references.other, options) } == true
    }

    /// Whether two statements have the same syntax tree. Names are compared as they are written.
    package static func haveSameTree(_ first: String, _ second: String) -> Bool {
        guard let first = DefinitionSyntax(first), let second = DefinitionSyntax(second) else { return false }
        return first.hasSameTree(as: second)
    }

    private func shape(_ references: References, _ ignoredOptions: Set<String>) -> SyntaxShape {
        SyntaxShape(of: body, in: source, references: references, ownName: header.name, ignoredOptions: ignoredOptions)
    }

    /// Runs `body` on a thread with a large stack, because a tree may be deeper than the caller's stack allows. Returns
    /// nil if no such thread is available.
    private func onDeepStack<Value>(_ body: () -> Value) -> Value? {
        do throws(Failure) { return try DeepStack.run { () throws(Failure) in body() } } catch { return nil }
    }
}

extension NameSyntax {
    /// The name of a type or a function, which the tree has as one text.
    init(dotted text: String, at location: Int) {
        let parts: [String] = text.split(separator: ".").map(String.init)
        self.init(qualifier: parts.dropLast().last, name: parts.last ?? "", location: location)
    }
}
