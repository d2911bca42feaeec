internal import Coordination
internal import Dataflow
internal import Log
package import SQL
package import Session

/// Names definitions of the history that are to be released again. Such a release is like that of a text without a file: it
/// drops nothing, and each harmful effect needs consent.
package struct FormerDefinitions: Sendable {
    /// The number of a change.
    var change: Int64?
    /// Whether the definitions are those before that change.
    var isBefore: Bool = false
    /// nil for all objects of the change.
    var name: String?

    /// The draft that brings them back, each with the settings under which it was read.
    func draft(of change: Int64, _ options: ReleaseOptions, for releaser: Releaser) async throws(SessionError)
        -> ReleaseDraft
    {
        let catalog: Catalog = await releaser.platform.catalog().0
        var statements: [ParsedStatement] = []
        var styles: [String: TextStyle] = [:]
        var paths: [String: [String]] = [:]
        for (line, state) in try await states(of: change, releaser) {
            let parsed: [ParsedStatement]
            do throws(SQLError) {
                parsed = try SQLCompiler.parse(state.sql, own: releaser.platform.sessions.features.statements)
            } catch { throw SessionError(error) }
            var settings = SessionSettings()
            settings.searchPath = [Namespace.standard]
            // Without a style, a new version would keep that of the present one.
            let present: Relation? = line.presentName.flatMap { catalog[named: $0] }
            var needsStyle: Bool = present?.zone != nil || present?.readsDayFirst == true
            for statement in parsed {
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
        // A change lists what it drops with the readers first.
        let order: [Int]
        do { order = try StatementOrder.of(statements) } catch { order = Array(statements.indices) }
        var draft: ReleaseDraft = try options.draft(order.map { statements[$0].text + ";\n" }.joined(), for: releaser)
        draft.source = "the definitions \(isBefore ? "before" : "after") change \(change)"
        for (index, statement) in draft.statements.enumerated() {
            draft.statements[index].style = styles[statement.text]
            draft.statements[index].searchPath = paths[statement.text]
        }
        return draft
    }

    private func states(of change: Int64, _ releaser: Releaser) async throws(SessionError)
        -> [(line: HistoryLine, state: DefinitionChange.State)]
    {
        let history = History(releaser.platform.sessions, try await releaser.platform.caller.rights())
        let lines: [HistoryLine]
        do throws(CoordinationError) {
            try await releaser.services.readControlLog()
            lines = try await history.lines(of: name, at: change)
        } catch { throw SessionError(error) }
        guard !lines.isEmpty else {
            throw SessionError(
                .statement, .undefinedObject,
                "there is no change \(change)\(name.map { " of \"\($0)\"" } ?? "") that you may see",
                hint: "dataprism history lists the changes.")
        }
        var found: [(line: HistoryLine, state: DefinitionChange.State)] = []
        for line in lines where line.definition.subject != .policies {
            guard let state: DefinitionChange.State = isBefore ? line.definition.before : line.definition.after else {
                continue
            }
            if let present: String = line.presentName, present != state.name {
                throw SessionError.refusal(
                    "\"\(state.name)\" is now named \"\(present)\", so its former definition would create a second \(state.kind)",
                    hint: "Give it the former name again first, or copy the SQL and release it under the new name.")
            }
            found.append((line, state))
        }
        guard found.contains(where: { $0.line.definition.subject == .relation }) else {
            throw SessionError.refusal(
                "change \(change) has no definition of a relation \(isBefore ? "before" : "after") it",
                hint:
                    "A relation that it has dropped has one only before it. For policies, schemas and connections, run the SQL that dataprism history show \(change) prints."
            )
        }
        return found
    }
}

extension ReleaseOptions {
    /// The draft of a request: that of its text, or that of the former definitions which it names instead.
    package func draftOfRequest(_ text: String, for releaser: Releaser) async throws(SessionError) -> ReleaseDraft {
        guard let change: Int64 = former.change else { return try draft(text, for: releaser) }
        guard text.isEmpty, file == nil, schema == nil else {
            throw SessionError(
                .statement, .invalidParameterValue, "a release of a former change takes no text, file or schema")
        }
        return try await former.draft(of: change, self, for: releaser)
    }

    /// Those that say why a release is made, or which former definitions it has.
    package static let ofHistory: [String] = ["message", "commit", "change", "side", "relation"]

    /// Sets one of ``ofHistory``. Returns what a valid value is, if this one is none.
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

    /// As `git describe --dirty` writes it.
    package static let editedSuffix: String = "-dirty"
}
