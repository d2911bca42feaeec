internal import Coordination
internal import Dataflow
internal import Log
package import SQL
package import Session

/// Lets a user go back to an earlier definition of a view, table or sink. Dataprism keeps a numbered history of all
/// changes of definitions, with the SQL before and after each. This type selects definitions from that history, and
/// turns them into the draft of a release, which is a deployment of SQL to the running pipeline. Such a release drops
/// no relation, and each harmful effect needs the user's consent.
///
/// The file also parses the release options that concern the history: which change to restore, and the message and git
/// commit to record.
package struct PreviousDefinitions: Sendable {
    /// The number of the change in the history whose definitions are selected.
    var change: Int64?
    /// Whether the definitions are those before that change.
    var isBefore: Bool = false
    /// The object to select, or nil for all objects of the change.
    var name: String?

    private typealias State = DefinitionChange.State

    /// Returns the draft that restores the selected definitions, each with the settings under which it was first read.
    /// Relations keep their present names.
    func draft(of change: Int64, _ options: ReleaseOptions, for releaser: Releaser) async throws(SessionError)
        -> ReleaseDraft
    {
        let history = History(releaser.backend.sessions, try await releaser.backend.caller.rights())
        let lines: [HistoryLine]
        let names: [String: String]
        do throws(CoordinationError) {
            try await releaser.services.readControlLog()
            lines = try await history.lines(of: name, at: change)
            names = try await history.presentNames(before: isBefore ? change : change + 1)
        } catch { throw SessionError(error) }
        let catalog: Catalog = await releaser.backend.catalog().0
        var (definitions, policies): ([State], [State]) = try states(in: lines, of: change)
        var notes: [String] = []
        if let former = PreviousNames(names, catalog) {
            notes = definitions.filter { former.presentName(of: $0.name) != $0.name }.map {
                "\"\($0.name)\" keeps its present name \"\(former.presentName(of: $0.name))\""
            }
            let restored: Catalog = try await releaser.compile(
                try draft(of: definitions, former.catalog, options, releaser), former.catalog
            ).after
            let present: Catalog = restored.applying(former.renaming(restored))
            for (index, old) in definitions.enumerated() {
                definitions[index].name = former.presentName(of: old.name)
                guard old.kind != "schema", old.kind != "connection",
                    let relation: Relation = present[named: definitions[index].name]
                else { continue }
                definitions[index].sql = SQLText.definition(of: relation, in: present)
            }
            for (index, old) in policies.enumerated() {
                policies[index] = try await renamed(policies: old, in: restored, by: former, releaser)
            }
        }
        var draft: ReleaseDraft = try draft(of: definitions, catalog, options, releaser)
        draft.source = "the definitions \(isBefore ? "before" : "after") change \(change)"
        draft.notes += notes
        for state in policies { draft.rights += try statements(restoring: state, catalog, releaser) }
        draft.terms?.rights = draft.rights.map(\.text)
        return draft
    }

    /// Returns the definitions from before or after the change, as selected. The first list has relations, schemas and
    /// connections, and the second has policies.
    private func states(in lines: [HistoryLine], of change: Int64) throws(SessionError) -> ([State], [State]) {
        guard !lines.isEmpty else {
            throw SessionError(
                .statement, .undefinedObject,
                "there is no change \(change)\(name.map { " of \"\($0)\"" } ?? "") that you may see",
                hint: "dataprism history lists the changes.")
        }
        func states(_ subjects: [DefinitionChange.Subject]) -> [State] {
            lines.map(\.definition).filter { subjects.contains($0.subject) }.compactMap {
                isBefore ? $0.before : $0.after
            }
        }
        guard !states([.relation, .policies]).isEmpty else {
            throw SessionError.refusal(
                "change \(change) has no definition of a relation \(isBefore ? "before" : "after") it",
                hint:
                    "A relation that it has dropped has one only before it. For schemas and connections, run the SQL that dataprism history show \(change) prints."
            )
        }
        let mark: String = SQLText.literal(DefinitionChange.erasedText)
        if let state: State = states([.relation, .policies]).first(where: { $0.sql.contains(mark) }) {
            throw SessionError.refusal(
                "that definition of \"\(state.name)\" cannot be released again, because an erasure has removed a text from it",
                hint: "Edit the SQL that dataprism history show \(change) prints, and release that.")
        }
        return (states([.relation, .schema, .connection]), states([.policies]))
    }

    private func parse(_ sql: String, _ releaser: Releaser) throws(SessionError) -> [ParsedStatement] {
        do throws(SQLError) {
            return try SQLCompiler.parse(sql, own: releaser.backend.sessions.features.statements)
        } catch { throw SessionError(error) }
    }

    /// The draft of these definitions, for a catalog that has their names.
    private func draft(of states: [State], _ catalog: Catalog, _ options: ReleaseOptions, _ releaser: Releaser)
        throws(SessionError) -> ReleaseDraft
    {
        guard !states.isEmpty else { return options.emptyDraft }
        var statements: [ParsedStatement] = []
        var styles: [String: TextStyle] = [:]
        var paths: [String: [String]] = [:]
        for state in states {
            var settings = SessionSettings()
            settings.searchPath = [Namespace.standard]
            // Without a style, a new version would keep that of the present one.
            let present: Relation? = catalog[named: state.name]
            var needsStyle: Bool = present?.zone != nil || present?.readsDayFirst == true
            for statement in try parse(state.sql, releaser) {
                if case .set(let name, let value?, _)? = statement.command {
                    settings.take([StoredSetting(name: name, value: value, isForDatabase: false)])
                    needsStyle = needsStyle || settings.style != .standard
                } else if statement.command == nil {
                    statements.append(statement)
                    styles[statement.text] = needsStyle ? settings.style : nil
                    paths[statement.text] = settings.searchPath
                }
            }
        }
        // The history lists dropped relations with the readers first, so the statements must be sorted by dependency.
        let order: [Int]
        do { order = try StatementOrder.of(statements) } catch { order = Array(statements.indices) }
        var draft: ReleaseDraft = try options.draft(order.map { statements[$0].text + ";\n" }.joined(), for: releaser)
        for (index, statement) in draft.statements.enumerated() {
            draft.statements[index].style = styles[statement.text]
            draft.statements[index].searchPath = paths[statement.text]
        }
        return draft
    }

    // MARK: Policies

    /// The statements that give a relation just these policies.
    private func statements(restoring state: State, _ catalog: Catalog, _ releaser: Releaser) throws(SessionError)
        -> [ParsedStatement]
    {
        var texts: [String] = []
        if let table: Relation = catalog[named: state.name],
            let present: RowSecurity = releaser.services.lastPolicy?.access.rowSecurity?[table.id.rawValue]
        {
            let name: String = SQLText.typed(table)
            texts = present.policies.map { "DROP POLICY IF EXISTS \(SQLText.identifier($0.name)) ON \(name);" }
            if present.isEnabled { texts.append("ALTER TABLE \(name) DISABLE ROW LEVEL SECURITY;") }
        }
        return try parse((texts + [state.sql]).joined(separator: "\n"), releaser)
    }

    /// Rewrites policies with the present names of their relation and of the relations that their conditions read.
    private func renamed(policies state: State, in catalog: Catalog, by former: PreviousNames, _ releaser: Releaser)
        async throws(SessionError) -> State
    {
        guard let table: Relation = catalog[named: state.name],
            let access: Access = releaser.services.lastPolicy?.access
        else { return state }
        let rights: Rights? = try await releaser.backend.caller.rights()
        var policies: [RowPolicy] = []
        var isEnabled: Bool = false
        for statement in try parse(state.sql, releaser) {
            for operation in try await releaser.operations(of: statement.text, catalog, access, rights) {
                if case .policy(_, _, let policy?) = operation { policies.append(policy) }
                if case .rowSecurity(_, true) = operation { isEnabled = true }
            }
        }
        let renames: [CatalogOperation] = former.renaming(catalog)
        let present: Relation = catalog.applying(renames)[table.id] ?? table
        var renamed: State = state
        renamed.name = present.name
        renamed.sql = SQLText.definition(
            ofPolicies: try await releaser.backend.follow(policies, on: table, through: renames, catalog),
            areEnabled: isEnabled, on: present)
        return renamed
    }
}

extension ReleaseOptions {
    /// Returns the draft of a request: either that of its text, or that of the earlier definitions which the request
    /// names instead of a text.
    package func draftOfRequest(_ text: String, for releaser: Releaser) async throws(SessionError) -> ReleaseDraft {
        guard let change: Int64 = former.change else { return try draft(text, for: releaser) }
        guard text.isEmpty, file == nil, schema == nil else {
            throw SessionError(
                .statement, .invalidParameterValue, "a release of a former change takes no text, file or schema")
        }
        return try await former.draft(of: change, self, for: releaser)
    }

    /// A draft without relations, for statements about rights.
    fileprivate var emptyDraft: ReleaseDraft {
        var draft = ReleaseDraft(source: "", tag: "APPLY RELEASE")
        draft.terms = Release.Terms()
        draft.keep = keep
        setTerms(of: &draft)
        return draft
    }

    /// The options that say why a release is made, or which former definitions it contains.
    package static let ofHistory: [String] = ["message", "commit", "change", "side", "relation"]

    /// Sets one of the options in ``ofHistory``. If the value is invalid, returns a description of the valid values.
    mutating func set(ofHistory name: String, to value: String) -> String? {
        switch name {
        case "message":
            guard (1...4_000).contains(value.utf8.count), !value.utf8.contains(0) else {
                return "a text of 1 to 4000 bytes"
            }
            origin.message = value
        case "commit":
            let isEdited: Bool = value.hasSuffix(Self.editedSuffix)
            let hash: Substring = value.dropLast(isEdited ? Self.editedSuffix.count : 0)
            guard (7...64).contains(hash.utf8.count), hash.allSatisfy({ $0.isASCII && $0.isHexDigit }) else {
                return
                    "the hash of a git commit, with \(Self.editedSuffix) behind it if the files have uncommitted edits"
            }
            origin.commit = hash.lowercased()
            origin.hasUncommittedEdits = isEdited ? true : nil
        case "change":
            guard let number = Int64(value), number > 0 else { return "the number of a change in the history" }
            former.change = number
        case "side":
            guard value == "before" || value == "after" else { return "before or after" }
            former.isBefore = value == "before"
        default: former.name = value
        }
        return nil
    }

    /// Marks a commit whose files have uncommitted edits, as `git describe --dirty` does.
    package static let editedSuffix: String = "-dirty"
}
