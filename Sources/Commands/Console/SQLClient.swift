internal import Coordination
internal import Foundation
internal import Log
package import SQL

/// Sends SQL to a node over HTTP and prints the answers, for `dataprism sql` and its console.
///
/// Each HTTP request is a new session on the node. So this client repeats the `SET` statements that are in effect with
/// each request. It also remembers what it has appended, so that later answers include those writes.
package final class SQLClient {
    private let node: NodeClient
    private let isJSON: Bool
    /// Whether a person is at the terminal. Then Ctrl-C cancels a statement.
    private let isInteractive: Bool
    package var style = AnswerStyle()
    /// The statements beside PostgreSQL's that this client can parse. A text with any other statement is sent to the
    /// node as a whole.
    package var customStatements: [any CustomStatement.Type] = []
    let output: AnswerOutput
    /// The position of this client's writes in the log. Each request asks for an answer that includes these writes.
    private var written = Frontier()
    /// The SET statements that are in effect, by the setting's name. Each request is a new session, so it begins with
    /// them.
    private var settings: [String: String] = [:]

    package init(_ node: NodeClient, json: Bool, isInteractive: Bool) {
        self.node = node
        isJSON = json
        self.isInteractive = isInteractive
        output = AnswerOutput(hasPager: isInteractive && !json)
    }

    /// Runs statements up to the first one that is refused, and shows the answer of each query. Statements between two
    /// queries go to the node as one text, so that the relations they create become active together.
    package func executeAll(_ text: String) async throws -> Bool {
        let statements: [ParsedStatement]
        do throws(SQLError) {
            statements = try SQLCompiler.parse(text, own: customStatements)
        } catch {
            // The node will say what is wrong with it.
            return try await execute(text)
        }
        let lines = LinedStatements(text)
        var group: [ParsedStatement] = []
        for statement in statements {
            var line = StatementText()
            line.add(statement.text)
            let word = line.line.drop { $0 == "(" || $0.isWhitespace }.prefix { $0.isLetter }.lowercased()
            guard ["select", "with", "values", "table", "show", "explain", "trace"].contains(word) else {
                group.append(statement)
                continue
            }
            if !group.isEmpty, try await !execute(group, as: lines.text(of: group)) { return false }
            group = []
            guard try await execute(lines.text(of: [statement])) else { return false }
        }
        if group.isEmpty, !statements.isEmpty { return true }
        return try await execute(group, as: group.isEmpty ? text : lines.text(of: group))
    }

    private func execute(_ statements: [ParsedStatement], as text: String) async throws -> Bool {
        guard try await BuildNotices(statements, node).during({ try await execute(text) }) else { return false }
        var before: [String: String] = settings
        for statement in statements {
            switch statement.command {
            case .set(let name, _, isLocal: false): settings[name.lowercased()] = statement.text + ";"
            case .reset(let name?): settings[name.lowercased()] = nil
            case .reset, .discardAll: settings = [:]
            case .transaction where ["rollback", "abort"].contains(statement.words(1).first): settings = before
            case .transaction: before = settings
            default: break
            }
        }
        return true
    }

    /// Shows the answer. Returns false if the node refused the statement.
    private func execute(_ text: String) async throws -> Bool {
        guard let (answer, time) = try await ask(text) else { return false }
        if isJSON {
            if !answer.body.isEmpty { try output.show([answer.body.trimmingCharacters(in: .newlines)]) }
        } else {
            let rows = SQLAnswer(answer, time: time)
            try output.show(style.lines(rows, columns: output.columns))
        }
        return true
    }

    /// The answer as lines that fit the screen. nil if the node refused the statement or Ctrl-C was typed.
    func picture(_ text: String) async throws -> [String]? {
        guard let (answer, time) = try await ask(text) else { return nil }
        return style.lines(SQLAnswer(answer, time: time), columns: output.columns)
    }

    /// The node's answer. nil if the node refused the statement, which is reported.
    private func ask(_ text: String) async throws -> (answer: NodeClient.Answer, time: Duration)? {
        let started = ContinuousClock.now
        let prelude: String = settings.values.sorted().joined()
        guard var answer = try await request("/sql?after=\(written.token)", prelude + text) else {
            print("cancelled")
            return nil
        }
        guard answer.status == 200 else {
            if let position: Int = OrderedRow(answer.body[...])?["position"].flatMap({ Int($0) }) {
                answer.body.replace(
                    "\"position\":\(position)", with: "\"position\":\(position - prelude.unicodeScalars.count)")
            }
            let message = isJSON ? answer.body : "dataprism: \(NodeClient.message(answer.body, about: text))"
            complain(message.trimmingCharacters(in: .newlines))
            return nil
        }
        if answer.headers["dataprism-columns"] == nil {
            for _ in settings { answer.body.trimPrefix("{\"result\":\"SET\"}\n") }
        }
        if answer.headers["dataprism-epoch"] == nil, let token = answer.headers["dataprism-frontier"],
            let frontier = Frontier(clientToken: token)
        {
            written = written.merging(frontier)
        }
        func tables(in header: String) -> [String] {
            (answer.headers[header] ?? "").split(separator: ",").map { $0.removingPercentEncoding ?? String($0) }
        }
        let loading: [String] = tables(in: "dataprism-loading")
        for (names, cause) in [
            (loading, "is still loading; dataprism status says how far it is"),
            (
                tables(in: "dataprism-stale").filter { !loading.contains($0) },
                "has stopped or awaits a correction; dataprism status says why"
            ),
        ] where !names.isEmpty {
            let notice = "notice: stale: \(names.joined(separator: ", ")) \(cause)"
            complain("dataprism: \(TableText.printable(notice))")
        }
        if let age: String = answer.headers["dataprism-age"] {
            complain(
                "dataprism: notice: the cluster is recovering, so these rows may be up to \(TableText.printable(age)) s old"
            )
        }
        if let notice: String = answer.headers["dataprism-notice"] {
            complain("dataprism: notice: \(TableText.printable(notice.removingPercentEncoding ?? notice))")
        }
        return (answer, ContinuousClock.now - started)
    }

    /// Sends a request. Returns nil if Ctrl-C was typed before the answer came.
    private func request(_ path: String, _ text: String) async throws -> NodeClient.Answer? {
        var own: NodeClient = node
        own.usesSettingsOfRole = true
        let node: NodeClient = own
        guard isInteractive else { return try await node.request("POST", path, body: text) }
        return try await withThrowingTaskGroup(of: NodeClient.Answer?.self) { group in
            group.addTask { try await node.request("POST", path, body: text) }
            group.addTask {
                await LineEditor.interrupted()
                return nil
            }
            defer { group.cancelAll() }
            return try await group.next() ?? nil
        }
    }
}

/// Rebuilds some of a text's statements as a new text in which each stays on its original lines, so that errors name
/// the right line.
private struct LinedStatements {
    private let text: String.UnicodeScalarView

    init(_ text: String) { self.text = text.unicodeScalars }

    func text(of statements: [ParsedStatement]) -> String {
        var result = ""
        var line = 0
        for statement in statements {
            let wanted = text.prefix(statement.position - 1).count { $0 == "\n" }
            result += String(repeating: "\n", count: max(wanted - line, 0)) + statement.text + ";"
            line = max(line, wanted) + statement.text.unicodeScalars.count { $0 == "\n" }
        }
        return result
    }
}
