package import Dataflow

/// Changing a table, view or sink normally builds a new version of it and computes its rows again. That is needless for
/// options that affect no row, such as a view's `memory` or a table's `retention`. This type knows which options of a
/// relation can change *in place*, detects a new definition that differs only in them, and builds the catalog
/// operations that set them and update the stored SQL text.
///
/// `ALTER … SET`, a release (a deployed change of the pipeline's SQL) and its rollback all come here. See
/// `docs/decisions/0124-changes-in-place.md`.
package struct InPlaceOptions {
    private let relation: Relation
    private let catalog: Catalog
    private let connectors: [ConnectorDescription]

    /// The options that decide how a table judges event times. Writers must wait while these change.
    static let timeOptions: Set<String> = ["lateness", "skew"]

    package init(of relation: Relation, in catalog: Catalog, _ connectors: [ConnectorDescription]) {
        self.relation = relation
        self.catalog = catalog
        self.connectors = connectors
    }

    private var sink: OperatorKind.Sink? {
        guard relation.kind == .sink, case .sink(let sink)? = catalog.state.node(relation.node)?.kind else {
            return nil
        }
        return sink
    }

    private var sinkOptions: [ConnectorOption] {
        connectors.first { $0.name == sink?.connector }?.sink?.options ?? []
    }

    /// The names of the options that can change in place.
    var names: Set<String> {
        switch relation.kind {
        case .table(let table):
            let all: [ConnectorOption] = connectors.first { $0.name == table.connector }?.source?.allOptions ?? []
            let names = Set(all.filter { !$0.touchesRows }.map(\.name))
            // Nodes that run the previous software version can be told only the options of a stored table.
            if catalog.hasFormerNodes { return table.isExternal ? [] : names.subtracting(Self.timeOptions) }
            return table.judgesRecords ? names : names.subtracting(Self.timeOptions)
        case .materializedView: return catalog.hasFormerNodes ? [] : ViewOptions.inPlace
        case .sink:
            return catalog.hasFormerNodes
                ? [] : Set(sinkOptions.filter { !$0.touchesRows }.map(\.name) + [Promise.option])
        default: return []
        }
    }

    /// The changes that make the relation what a statement defines. nil if the statement also differs in other ways.
    ///
    /// The statement is compared with the text of the relation, so an option that it leaves as it was keeps what
    /// `ALTER` has made of it. The parameters are those of ``Relation/isDefined(by:in:style:ignoring:)``.
    package func changes(to statement: String, in named: Catalog, style: TextStyle?) -> [OptionChange]? {
        guard !catalog.hasFormerNodes, let given = DefinitionSyntax(statement),
            let stored = DefinitionSyntax(relation.statement)
        else { return nil }
        let differing: Set<String> = names.filter { given.option($0) != stored.option($0) }
        guard !differing.isEmpty, relation.isDefined(by: statement, in: named, style: style, ignoring: differing),
            let present = DefinitionSyntax(presentStatement)
        else { return nil }
        let changes: [OptionChange] = differing.sorted().map {
            OptionChange(name: $0, old: present.option($0), new: given.option($0))
        }
        return stored.text(setting: changes.values(new: true)) == nil ? nil : changes
    }

    private var presentStatement: String {
        var standard: Catalog = catalog
        standard.searchPath = [Namespace.standard]
        return DefinitionPrinter(relation, standard).presentStatement
    }

    /// The statement that would make the relation as it is now, but with these options.
    func statement(setting values: [OptionValue]) -> ReleaseDraft.Statement {
        let present: String = presentStatement
        return ReleaseDraft.Statement(
            DefinitionSyntax(present)?.text(setting: values) ?? present, replaces: relation.id)
    }

    /// The operations that give the options these values. The whole definition is checked as a new one would be.
    ///
    /// - Parameter others: tables that the same change is still to alter. Those of the same topic may differ until
    ///   then.
    package func operations(setting values: [OptionValue], before others: [RelationID] = []) throws(SQLError)
        -> [CatalogOperation]
    {
        let new: Deployment = try compile(setting: values, before: others)
        var alteration = Alteration()
        alteration.statement = text(setting: values, for: new.relation)
        var operations: [CatalogOperation] = []
        if let table: TableSchema = new.relation.schema, let text: String = alteration.statement.take() {
            operations = [.setOptions(relation.id, table.options, statement: text)]
            if new.relation.dropsDeadLetters != relation.dropsDeadLetters {
                operations.append(.setDeadLetters(relation.id, areDropped: new.relation.dropsDeadLetters == true))
            }
            if table.eventTime != relation.schema?.eventTime { alteration.eventTime = table.eventTime }
            // The workers that read an external table get its options only through an `alter` operation.
            let isNeeded: Bool = alteration.eventTime != nil || table.isExternal
            return operations + (isNeeded ? [.alter(relation.id, alteration)] : [])
        }
        if new.relation.memory != relation.memory {
            operations.append(.limit(relation.id, memory: new.relation.memory))
        }
        if new.relation.freshness != relation.freshness {
            operations.append(.promise(relation.id, freshness: new.relation.freshness))
        }
        if var options: [String: String] = sink?.options, case .sink(let compiled)? = new.graph.nodes.last?.kind {
            let changed = Set(values.map(\.name))
            for key in sinkOptions.filter({ changed.contains($0.name) }).compactMap(\.key) {
                options[key] = compiled.options[key]
            }
            alteration.sinkOptions = options
        }
        return operations + [.alter(relation.id, alteration)]
    }

    private func compile(setting values: [OptionValue], before others: [RelationID]) throws(SQLError) -> Deployment {
        let statement: ReleaseDraft.Statement = statement(setting: values)
        var own: Catalog = catalog
        // The relation keeps its inputs, so the client needs no right on them.
        own.refusal = nil
        own.restriction = nil
        for id in others { own.apply(.setInactive(id, InactiveVersion(.previous, serving: nil))) }
        if relation.kind == .sink {
            own.apply(.drop([relation.id]))
        } else {
            own.apply(.move(relation.id, schema: "previous", name: relation.id.rawValue, statement: relation.statement))
        }
        own.replaced = relation.id
        own.beforeRelease = catalog.state
        own.keepsPlugins = true
        let bound: BoundStatement = try statement.bind(own, connectors, style: relation.definitionStyle(in: catalog))
        guard case .create(let new, _) = bound else {
            throw SQLError(
                code: .internalError,
                message:
                    "cannot change the options of \"\(relation.name)\", because its stored statement does not create a relation"
            )
        }
        return new
    }

    /// The user's own text with the new options.
    private func text(setting given: [OptionValue], for new: Relation) -> String {
        let stored: DefinitionSyntax? = DefinitionSyntax(relation.statement)
        var values: [OptionValue] = given
        // `dead_letters = 'retention'` is valid only while the table has a retention.
        if stored?.option("dead_letters") == "retention", new.schema?.retention == nil {
            values.append(("dead_letters", nil))
        }
        return stored?.text(setting: values) ?? new.statement
    }
}

/// An option as it is written. Without a value, it is left out.
package typealias OptionValue = (name: String, value: String?)

extension [OptionChange] {
    /// The values after the changes, or those before them.
    package func values(new: Bool) -> [OptionValue] { map { ($0.name, new ? $0.new : $0.old) } }
}

extension DefinitionSyntax {
    /// The statement with other values in its `WITH (…)`. All else stays as it is written. nil if its options stand
    /// elsewhere.
    func text(setting values: [OptionValue]) -> String? {
        let written: [String: String] = Dictionary(
            values.compactMap { name, value in value.map { (name, "\(name) = \(SQLText.literal($0))") } }
        ) { $1 }
        let added: [String] = written.filter { option($0.key) == nil }.sorted { $0.key < $1.key }.map(\.value)
        guard let first: Int = options.map(\.location).min() else {
            guard !added.isEmpty else { return text }
            let place: Int = query == nil ? source.range.upperBound : source.endOfHead ?? source.range.upperBound
            return source.applying([TextEdit(inserting: " WITH (\(added.joined(separator: ", ")))", at: place)])
        }
        guard let clause: Range<Int> = source.rangeOfOptions(beginningAt: first) else { return nil }
        let items: [Range<Int>] = source.items(after: clause.lowerBound)
        guard items.map(\.lowerBound) == options.map(\.location).sorted() else { return nil }
        var edits: [TextEdit] = []
        var kept: [String] = []
        for (item, option) in zip(items, options.sorted { $0.location < $1.location }) {
            guard values.contains(where: { $0.name == option.name }) else {
                kept.append(source[item])
                continue
            }
            guard let replacement: String = written[option.name] else { continue }
            kept.append(replacement)
            edits.append(TextEdit(item, with: replacement))
        }
        // Where only values change, the list keeps its lines and comments.
        if kept.count == items.count, added.isEmpty { return source.applying(edits) }
        let list: String = (kept + added).joined(separator: ", ")
        return source.applying([TextEdit(clause, with: list.isEmpty ? "" : " WITH (\(list))")])
    }
}

extension Catalog {
    /// Returns the connectors' new notices about the options that these operations give their tables.
    package func notices(ofOptionsIn operations: [CatalogOperation], _ connectors: [ConnectorDescription]) -> [String] {
        operations.compactMap { operation in
            guard case .setOptions(let id, let options, _) = operation, let old: TableSchema = self[id]?.schema,
                let noticeOf = connectors.first(where: { $0.name == old.connector })?.source?.notice
            else { return nil }
            var new: TableSchema = old
            new.options = options
            return noticeOf(new) == noticeOf(old) ? nil : noticeOf(new)
        }
    }
}
