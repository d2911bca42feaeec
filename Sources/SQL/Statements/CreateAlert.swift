package import Dataflow

/// The statement CREATE ALERT. An alert is a query that runs at intervals, and fires for each row that it returns, such
/// as each sensor that is too hot. The alert is stored as a table with a key, which has one row, with a status, for
/// each thing that it has fired for. Any sink can therefore deliver alerts.
///
/// The file also has CREATE OR REPLACE ALERT and DROP ALERT, and the lookups that find the relations which an alert's
/// stored query reads after these were renamed or replaced by new versions.
struct CreateAlert: CustomStatement {
    static let form: String = "CREATE ALERT name [WITH (for = '…', …)] AS query"
    private static let table: String = """
        CREATE TABLE t (id text PRIMARY KEY, status text NOT NULL, labels jsonb NOT NULL, annotations jsonb NOT NULL,
        starts_at timestamptz NOT NULL, ends_at timestamptz, expires_at timestamptz) WITH (partitions = 1)
        """
    /// Text columns become the labels that identify what an alert fires for. Columns with these names become labels
    /// only if the option `labels` lists them.
    private static let texts: Set<String> = ["summary", "description", "error", "message"]
    private static let columnsMax: Int = 40

    private let ifNotExists: Bool
    private let name: NameSyntax
    private(set) var options: [OptionSyntax] = []
    let query: QuerySyntax
    private let queryText: String

    init(_ parser: inout StatementParser) throws(Failure) {
        ifNotExists = parser.take("IF NOT EXISTS")
        name = try parser.name(isNew: true)
        if parser.take("WITH") { options = try parser.options() }
        try parser.expect("AS")
        queryText = SQLText.text(of: parser.rest, in: parser.text)
        query = try parser.query()
    }

    func bind(_ binder: StatementBinder) throws(Failure) -> BoundStatement {
        guard case .createTable(var table) = try StatementParser.stored(Self.table) else {
            preconditionFailure("a table is a table")
        }
        table.name = try binder.catalog.placed(name)
        return try binder.create(table.name, ifNotExists: ifNotExists) { () throws(Failure) in
            let alert: Alert = try alert(binder.catalog)
            var catalog: Catalog = binder.catalog
            catalog.emptiesNewTables = true
            var made: (Deployment, Lowering) = try TableBinder.bind(
                table, binder.text, catalog: catalog, binder.connectors)
            if let states: TableSchema = made.0.relation.schema { made.0.relation.kind = .alert(alert, states: states) }
            made.0.relation.constraints = nil
            return made
        }
    }

    private func alert(_ catalog: Catalog) throws(Failure) -> Alert {
        let binder: QueryBinder = QueryBinder(catalog: catalog, mode: .adHoc)
        let bound: BoundQuery = try binder.bind(query, isTop: true)
        _ = try ViewBinder.plan(bound, of: binder)
        let names: [String] = bound.columns.map(\.name)
        guard binder.locks.isEmpty else { throw .unsupported("FOR UPDATE in an alert", at: nil) }
        guard names.count <= Self.columnsMax, Set(names).count == names.count else {
            throw Failure(
                .invalidTableDefinition, "an alert has at most \(Self.columnsMax) columns, with different names",
                at: name.location, hint: "Select those that tell what is wrong, and name them with AS.")
        }
        var alert: Alert = Alert(query: queryText)
        alert.inputs = binder.bindings
        alert.labels = bound.columns.filter { [.text, .uuid].contains($0.type) && !Self.texts.contains($0.name) }
            .map(\.name)
        for option in options { try apply(option, to: &alert, columns: names) }
        alert.annotations = names.filter { !alert.labels.contains($0) && $0 != "?column?" }
        return alert
    }

    private func apply(_ option: OptionSyntax, to alert: inout Alert, columns: [String]) throws(Failure) {
        switch option.name {
        case "for": alert.pending = try option.length()
        case "every": alert.interval = max(try option.length(), 100_000)
        case "repeat": alert.repeats = option.value == "never" ? nil : max(try option.length(), 1_000_000)
        case "severity": alert.severity = option.value
        case "summary": alert.summary = option.value
        case "labels":
            alert.labels = option.value.split(separator: ",").map { $0.split(separator: " ").joined(separator: " ") }
            guard let unknown: String = alert.labels.first(where: { !columns.contains($0) }) else { return }
            throw Failure(
                .undefinedColumn, "the query has no column \"\(unknown)\" for option \"labels\"", at: option.location,
                hint: Suggestion.hint(for: unknown, among: columns))
        default:
            throw Failure(
                .invalidParameterValue, "unknown option \"\(option.name)\" of an alert", at: option.location,
                hint: "Its options are for, every, repeat, labels, severity and summary.")
        }
    }
}

struct ReplaceAlert: CustomStatement {
    static let form: String = "CREATE OR REPLACE ALERT name …"
    private let replace: ReplaceView

    init(_ parser: inout StatementParser) throws(Failure) { replace = try ReplaceView(&parser) }

    func bind(_ binder: StatementBinder) throws(Failure) -> BoundStatement { try replace.bind(binder, as: .alert) }
}

struct DropAlert: CustomStatement {
    static let form: String = "DROP ALERT [IF EXISTS] name, … [CASCADE]"
    private let drop: DropSyntax

    init(_ parser: inout StatementParser) throws(Failure) { drop = try DropSyntax(.alert, &parser) }

    func bind(_ binder: StatementBinder) throws(Failure) -> BoundStatement { try binder.drop(drop) }
}

extension SQLText {
    /// The query of an alert, with the present names of its inputs. An input that is gone is looked up by its name.
    package static func query(of alert: Alert, in catalog: Catalog) -> String {
        var inputs: [String: RelationID] = [:]
        for (name, id) in alert.inputs { inputs[name] = catalog.input(id, named: name)?.id }
        guard inputs.contains(where: { catalog[$0.value]?.name != $0.key }) else { return alert.query }
        var view: Relation = Relation(
            name: "", kind: .view, columns: [], node: nil, dependencies: Array(inputs.values),
            statement: "CREATE VIEW v AS \(alert.query)")
        view.bindings = inputs
        let text: String = query(of: view, in: catalog)
        return text == view.statement ? alert.query : text
    }
}

extension Catalog {
    /// The relations whose rows an alert reads now.
    package func inputs(of alert: Alert) -> [RelationID] {
        alert.inputs.compactMap { name, id in input(id, named: name)?.id }
    }

    /// The alerts whose queries could run before a change, and why they no longer can. Call it on a compiler's thread.
    package func alerts(brokenSince before: Catalog) -> [(alert: Relation, reason: String)] {
        func failure(of alert: Alert, in catalog: Catalog) -> String? {
            do throws(SQLError) {
                _ = try ReleaseDraft.Statement(SQLText.query(of: alert, in: catalog)).bind(catalog, [])
                return nil
            } catch { return error.message }
        }
        return entries.compactMap { relation in
            guard let alert: Alert = relation.alert, before.entry(relation.id) != nil,
                before.inputs(of: alert).contains(where: { entry($0) == nil }),
                let reason: String = failure(of: alert, in: self), failure(of: alert, in: before) == nil
            else { return nil }
            return (relation, reason)
        }
    }

    /// The relations that an alert reads now, itself or by their dead letters.
    package func watched(by alert: Alert) -> [Relation] {
        var ids: [RelationID] = inputs(of: alert)
        // Dead letters are not among its inputs: each run finds them by name.
        let mayReadDeadLetters: Bool = alert.query.lowercased().contains("dead")
        let query: DefinitionSyntax? = mayReadDeadLetters ? DefinitionSyntax("CREATE ALERT a AS \(alert.query)") : nil
        for case let owner? in (query?.nodes(NameSyntax.self) ?? []).map(\.ownerOfDeadLetters?.text) {
            ids += (self[named: owner].map { [$0] } ?? relations(with: .topic(owner))).filter { $0.inactive == nil }
                .map(
                    \.id)
        }
        return Set(ids).sorted().compactMap { self[$0] }
    }

    fileprivate func input(_ id: RelationID, named name: String) -> Relation? {
        successor(of: id) ?? self[named: name] ?? entries.last { $0.firstName == id.label }
    }

    /// The relation itself, or the version that has replaced it through releases, which are deployed changes of the
    /// pipeline's SQL.
    private func successor(of first: RelationID) -> Relation? {
        if let own: Relation = entry(first) { return own }
        var id: RelationID = first
        for release in releases.all where release.state == .switched || release.state == .rolledBack {
            for member in release.members {
                guard let old: RelationID = member.old?.id, let new: RelationID = member.new?.id else { continue }
                if id == old || id == new { id = release.state == .switched ? new : old }
            }
        }
        if let last: Relation = entry(id) { return last }
        // Old releases are forgotten, but a table knows its first version.
        return self[id]?.inactive?.serving.flatMap { self[$0] }
            ?? entries.last { $0.schema?.lineage?.first == first }
    }
}
