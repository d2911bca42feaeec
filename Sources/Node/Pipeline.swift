internal import Actors
internal import ArgumentParser
internal import Connectors
internal import Coordination
internal import Dataflow
internal import Foundation
internal import SQL
internal import Session
internal import Session

/// What a command may do to the deployed pipeline.
struct ReplaceFlags: ParsableArguments {
    @Flag(help: "Drop and rebuild what was changed or removed in the file, and everything that depends on it.")
    var replace = false

    @Flag(help: "With --replace, also drop what cannot be computed again because its records were deleted.")
    var force = false
}

/// Compares a pipeline file with the deployed pipeline: which statements are new, changed or missing.
struct Pipeline: Sendable {
    /// The CREATE statements of the file, in order.
    let statements: [(name: String, text: String)]
    /// Its schemas are created before these, if they are missing. Its comments are set after them.
    private var schemas: [String] = []
    private var comments: [String] = []
    private let path: String
    /// The statements that were given their source's columns, by their places in the file.
    private let completed: [Int: String]
    /// The first source whose columns are still to be found. What follows it is not bound yet.
    private var lacking: (statement: ParsedStatement, draft: TableSchema)?

    /// Reads and binds a file of CREATE statements. Each may use those before it.
    init(path: String, completed: [Int: String] = [:]) throws {
        (self.path, self.completed) = (path, completed)
        let text: String
        do {
            text = try String(contentsOfFile: path, encoding: .utf8)
        } catch {
            throw CommandFailure("\(path): cannot be read: \(error.localizedDescription)")
        }
        do {
            var catalog = Catalog()
            catalog.numbersIDs = true
            var statements: [(name: String, text: String)] = []
            for var parsed in try SQLCompiler.parse(text, own: SQLSession.ownStatements) {
                if let whole: String = completed[parsed.position] {
                    parsed = try parsed.rewritten(as: whole, own: SQLSession.ownStatements)
                } else if let draft: TableSchema = try parsed.draft(catalog, ConnectorRegistry.shared.descriptions) {
                    lacking = (parsed, draft)
                    statements.append((draft.name, Self.normalized(parsed.text)))
                    break
                }
                let bound: BoundStatement = try SQLCompiler.bind(
                    parsed, catalog: catalog, connectors: ConnectorRegistry.shared.descriptions)
                if case .change(_, tag: "COMMENT") = bound {
                    comments.append(Self.normalized(parsed.text))
                    continue
                }
                if case .change(let operations, tag: "CREATE SCHEMA") = bound, case .setSchema(let new) = operations[0]
                {
                    catalog.apply(operations[0])
                    let owner: String = new.owner.map { " AUTHORIZATION \(SQLText.identifier($0))" } ?? ""
                    schemas.append("CREATE SCHEMA IF NOT EXISTS \(SQLText.identifier(new.name))\(owner)")
                    continue
                }
                if case .change(let operations, tag: "CREATE CONNECTION") = bound,
                    case .connection(_, let new?) = operations[0]
                {
                    catalog.apply(operations[0])
                    schemas.append(
                        parsed.words(3).last == "if" ? Self.normalized(parsed.text) : new.statement(replacing: true))
                    continue
                }
                guard case .create(let deployment, _) = bound else {
                    throw SQLError(
                        code: .featureNotSupported,
                        message:
                            "a pipeline file may hold only CREATE statements of tables, views, sinks, schemas and connections, and comments",
                        position: parsed.position,
                        hint: "Run other statements with: dataprism sql")
                }
                catalog.apply(deployment)
                statements.append((deployment.relation.name, Self.normalized(deployment.relation.statement)))
            }
            self.statements = statements
        } catch let error as SQLError {
            throw CommandFailure(Self.describe(error, path, text))
        }
        guard !statements.isEmpty else { throw CommandFailure("\(path): the file has no statements") }
    }

    /// The pipeline with the columns of all its sources. One that is deployed keeps those that it has.
    func withColumns(_ deployed: [DeployedRelation], _ connectors: ConnectorRegistry) async throws -> Pipeline {
        guard let (statement, draft) = lacking else { return self }
        var text: String? = deployed.first { $0.name == draft.name && statement.isCompleted(as: $0.statement) }?
            .statement
        do throws(ConnectorError) {
            if text == nil {
                let found: FoundColumns = try await connectors.columns(for: draft)
                text = statement.completed(with: found.columns, key: found.key)
            }
        } catch {
            throw CommandFailure("\(path): the columns of \"\(draft.name)\" cannot be found: \(error.message)")
        }
        var known: [Int: String] = completed
        known[statement.position] = text
        return try await Pipeline(path: path, completed: known).withColumns(deployed, connectors)
    }

    /// Two statements are the same if they differ only in blanks at their ends.
    private static func normalized(_ text: String) -> String {
        text.trimmingCharacters(in: CharacterSet(charactersIn: "; \t\r\n"))
    }

    /// The error, with its line and a mark under the place.
    static func describe(_ error: SQLError, _ path: String, _ text: String) -> String {
        var lines = ["\(path): \(error.code): \(error.message)"]
        if let position = error.position, let place = ErrorPlace(position, in: text) {
            lines = ["\(path):\(place.line):\(place.column): \(error.code): \(error.message)"] + place.lines("  ")
        }
        if let detail = error.detail { lines.append("  detail: \(detail)") }
        if let hint = error.hint { lines.append("  hint: \(hint)") }
        return lines.joined(separator: "\n")
    }

    /// The changes that turn the deployed pipeline into the file's.
    struct Change: Equatable {
        /// Relations to drop, dependents first.
        var drops: [DeployedRelation]
        /// The statements to run after that, in order.
        var text: String
    }

    /// Keeps unchanged relations and adds new ones. If `replacing`, it also drops relations that were changed or
    /// removed in the file, together with everything that depends on them, and builds them anew.
    ///
    /// - Throws: ``CommandFailure`` with the difference, if a relation was changed or removed and may not be replaced.
    func change(of deployed: [DeployedRelation], replacing: Bool, force: Bool) throws(CommandFailure) -> Change {
        let wanted = Dictionary(statements.map { ($0.name, $0.text) }) { first, _ in first }
        var differences: [String] = []
        var outdated: Set<String> = []
        for relation in deployed {
            let statement = Self.normalized(relation.statement)
            if let text = wanted[relation.name] {
                guard text != statement else { continue }
                differences.append(
                    "  \"\(relation.name)\" is deployed as\n\(Self.indent(statement, "-"))\n  the file has\n\(Self.indent(text, "+"))"
                )
            } else {
                differences.append(
                    "  \"\(relation.name)\" is deployed, but not in the file:\n\(Self.indent(statement, "-"))")
            }
            outdated.insert(relation.name)
        }
        guard outdated.isEmpty || replacing else {
            throw CommandFailure(
                "the data directory runs another pipeline:\n\(differences.joined(separator: "\n"))\n  hint: use --replace to drop these relations and everything that depends on them, and to build them as in the file; to run the deployed pipeline as it is, use dataprism node, or cluster up without a file"
            )
        }
        for relation in deployed
        where (relation.dependencies + (relation.references ?? [])).contains(where: { outdated.contains($0) }) {
            outdated.insert(relation.name)
        }
        if !force { try Self.checkComputable(outdated, deployed) }
        let kept = Set(deployed.map(\.name)).subtracting(outdated)
        let missing = statements.filter { !kept.contains($0.name) }
        let rights: [String] = deployed.filter { outdated.contains($0.name) && wanted[$0.name] != nil }.flatMap {
            $0.rights ?? []
        }
        return Change(
            drops: deployed.filter { outdated.contains($0.name) }.reversed(),
            text: (schemas + missing.map(\.text) + rights + comments).map { $0 + ";" }.joined(separator: "\n"))
    }

    /// Refuses to drop rows that were made of deleted records.
    private static func checkComputable(_ dropped: Set<String>, _ deployed: [DeployedRelation]) throws(CommandFailure) {
        // Relations that could not give a new reader all that they gave before.
        var lacking: Set<String> = []
        var lost: [String] = []
        for relation in deployed
        where relation.lostRecords == true || relation.dependencies.contains(where: lacking.contains) {
            let keepsRows = relation.lostRows != true && relation.kind != Relation.Kind.view.statementName
            if keepsRows, !dropped.contains(relation.name) { continue }
            lacking.insert(relation.name)
            if keepsRows { lost.append("\"\(relation.name)\"") }
        }
        guard !lost.isEmpty else { return }
        throw CommandFailure(
            "\(lost.joined(separator: ", ")) cannot be computed again, because records were deleted\n  hint: add --force to begin with the records that are left"
        )
    }

    /// Deploys the file on the node of this process.
    func deploy(to node: NodeAssembly, replacing: Bool, force: Bool = false) async throws {
        let (catalog, version) = await node.coordinator.catalog()
        let deployed: [DeployedRelation] = DeployedRelation.all(of: catalog, node.coordinator.lastPolicy?.access)
        let change = try await withColumns(deployed, node.coordinator.connectors)
            .change(of: deployed, replacing: replacing, force: force)
        if !change.drops.isEmpty {
            do throws(CoordinationError) {
                try await node.coordinator.change(
                    [.drop(change.drops.compactMap { catalog[named: $0.name]?.id })], after: version)
            } catch {
                throw Failure(error)
            }
        }
        if !change.text.isEmpty { try await node.sessions.open().execute(change.text) }
    }

    /// Deploys the file on a cluster, through one of its nodes.
    func deploy(to node: NodeClient, replacing: Bool, force: Bool) async throws {
        let deployed = try await node.request("GET", "/admin/v1/pipeline")
        guard deployed.status == 200 else { throw CommandFailure(answer: deployed.body) }
        let relations = try JSONDecoder().decode([String: [DeployedRelation]].self, from: Data(deployed.body.utf8))
        let change = try await withColumns(relations["relations"] ?? [], .shared).change(
            of: relations["relations"] ?? [], replacing: replacing, force: force)
        for text in change.drops.map(\.dropText) + [change.text] where !text.isEmpty {
            let answer = try await node.request("POST", "/sql", body: text)
            guard answer.status == 200 else { throw CommandFailure(answer: answer.body, about: text) }
        }
    }

    private static func indent(_ text: String, _ mark: String) -> String {
        text.split(separator: "\n", omittingEmptySubsequences: false).map { "    \(mark) \($0)" }.joined(
            separator: "\n")
    }
}
