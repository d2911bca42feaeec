internal import Commands
internal import Coordination
internal import Dataflow
internal import Foundation
internal import Releases
internal import SQL
internal import Session

/// A user's project spreads its SQL over many files, but a node takes a deployment (a *release*) as a single text. This
/// type builds that text from a project or from one SQL file. For a project, it fills in variables, turns the CSV files
/// of reference data (*seeds*) into statements, and orders the statements by their dependencies.
///
/// It remembers where each statement came from, so that an error in the joined text can name the user's file and line.
struct PipelineText: Sendable {
    struct File: Sendable {
        let path: String
        /// The file's text, with the values of its variables filled in. It is nil for a seed (a CSV file), whose
        /// statement is generated.
        let text: String?

        /// The error, with its line and a mark under the place.
        func describe(_ problem: Problem, at position: Int?) -> String {
            var lines: [String] = ["\(name(at: position)): \(problem.code): \(problem.message)"]
            if let place: ErrorPosition = place(position), text?.mayHoldSecret != true { lines += place.lines("  ") }
            if let detail: String = problem.detail { lines.append("  detail: \(detail)") }
            if let hint: String = problem.hint { lines.append("  hint: \(hint)") }
            return lines.joined(separator: "\n")
        }

        func name(at position: Int?) -> String { place(position).map { "\(path):\($0.line):\($0.column)" } ?? path }

        private func place(_ position: Int?) -> ErrorPosition? {
            guard let position, let text else { return nil }
            return ErrorPosition(position, in: text)
        }

        /// Runs `body`, and reports its errors as errors in this file.
        func reading<Value>(_ body: () throws(SQLError) -> Value) throws(CommandFailure) -> Value {
            do { return try body() } catch { throw CommandFailure(describe(Problem(error), at: error.position)) }
        }
    }

    struct Statement: Sendable {
        let file: File
        let parsed: ParsedStatement

        var place: String { file.name(at: parsed.position) }

        /// - Parameter position: within the statement.
        func describe(_ problem: Problem, at position: Int? = nil) -> String {
            file.describe(problem, at: parsed.position + (position ?? 1) - 1)
        }
    }

    /// An error about the SQL, from the compiler, from this process's node or from a remote node.
    struct Problem: Error {
        var code: String
        var message: String
        var position: Int?
        var detail: String?
        var hint: String?

        /// The names that the message has in double quotes.
        var names: [String] {
            message.split(separator: "\"", omittingEmptySubsequences: false).enumerated().filter { $0.offset % 2 == 1 }
                .map { String($0.element) }
        }
    }

    let path: String
    var name: PipelineName
    private(set) var text: String = ""
    /// The release's options, with the effects that the project and the flags accept.
    var options = ReleaseOptions()
    /// See ``PipelineSource/gitCommit``.
    var commit: String?
    /// The statements about rights. They end the text, except in tests.
    private(set) var rights: [Statement] = []
    /// A project's statements, and where each begins in the text.
    private var parts: [(start: Int, statement: Statement)] = []

    /// The query parameters of the HTTP request that deploys the text. `consent` is for nodes of version 0.6.0, which
    /// block harmful effects only if they get this parameter.
    var parameters: [String: String?] {
        [
            "file": name.name, "consent": "true",
            "all_grants": options.allGrants ? "true" : nil,
            "accept": options.accepted.isEmpty ? nil : options.accepted.joined(separator: ","),
            "accept_once": options.acceptedOnce.isEmpty ? nil : options.acceptedOnce.joined(separator: ","),
            "schema": options.schema,
        ]
    }

    /// Checks the names of relations and columns in the statements about rights.
    func checkRights(against catalog: Catalog) throws(CommandFailure) {
        for statement in rights {
            _ = try statement.file.reading { () throws(SQLError) in
                try SQLCompiler.bind(statement.parsed, catalog: catalog)
            }
        }
    }

    /// Reads and joins the files. With `forTests`, a project's stand-ins for tests replace the relations of the same
    /// names.
    init(_ source: PipelineSource, forTests: Bool = false) throws {
        path = source.path
        options.accepted = source.accepted
        let url: URL = URL(fileURLWithPath: path)
        let place: URL = (source.isProject ? url : url.deletingLastPathComponent()).resolvingSymlinksInPath()
        let folder: String = String(Ingest.hash(Array(place.path.utf8)), radix: 16)
        guard let project: Project = try source.project else {
            (name, text) = (PipelineName(url.lastPathComponent, folder: folder), try TextFile.read(path))
            return
        }
        name = PipelineName(project: project.name, folder: folder)
        options.allGrants = project.hasAllGrants
        options.acceptedOnce = project.accepted
        var statements: [Statement] = []
        for statement in try Self.statements(of: project, source, forTests: forTests) {
            let isAboutRights: Bool = try statement.file.reading { () throws(SQLError) in
                try statement.parsed.isAboutRights
            }
            if isAboutRights { rights.append(statement) } else { statements.append(statement) }
        }
        var start: Int = 1
        for statement in try Self.ordered(statements) + (forTests ? [] : rights) {
            parts.append((start, statement))
            text += statement.parsed.text + ";\n"
            start += statement.parsed.text.unicodeScalars.count + 2
        }
        guard let largest = parts.max(by: { $0.statement.parsed.text.utf8.count < $1.statement.parsed.text.utf8.count })
        else {
            throw CommandFailure("\(name.name) has no tables or views yet; write them into a file that ends with .sql")
        }
        guard text.utf8.count > SQLSession.textBytesMax else { return }
        throw CommandFailure(
            "\(name.name) has \(text.utf8.count) bytes of SQL and seeds; the limit is \(SQLSession.textBytesMax). "
                + "The largest part is \(largest.statement.place). Load large data into a table with dataprism push")
    }

    private static func statements(of project: Project, _ source: PipelineSource, forTests: Bool) throws -> [Statement]
    {
        let (files, declared): (Project.Files, [String: String]) = (
            try project.files(), try project.environment(source.environment).variables
        )
        let variables: [String: String] = declared.merging(source.variables) { $1 }
        var unused: Set<String> = Set(variables.keys).subtracting(try project.environment(nil).variables.keys)
        func parse(_ text: String, _ file: File) throws -> [Statement] {
            try file.reading { () throws(SQLError) in try SQLCompiler.parse(text, own: Features.all.statements) }
                .map { Statement(file: file, parsed: $0) }
        }
        func load(_ path: String) throws -> [Statement] {
            let written: String = try TextFile.read(path)
            unused = unused.filter { !written.contains("${\($0)}") }
            let text: String = try File(path: path, text: written).reading { () throws(SQLError) in
                try SQLText.filling(written, with: variables)
            }
            return try parse(text, File(path: path, text: text))
        }
        if let unknown: String = Set(project.seedTypes.keys).subtracting(files.seeds.map(Seed.name)).min() {
            throw ConfigurationFailure("\(project.path(Project.fileName)): there is no file seeds/\(unknown).csv")
        }
        let seeds: [Statement] = try files.seeds.flatMap { path in
            try parse(
                try Seed.statement(path, types: project.seedTypes[Seed.name(path)] ?? [:]), File(path: path, text: nil))
        }
        let (own, standIns): ([Statement], [Statement]) = (
            try seeds + files.sql.flatMap(load), forTests ? try files.standIns.flatMap(load) : []
        )
        if let name: String = unused.subtracting(declared.keys).min() {
            throw ConfigurationFailure("var: the project has no variable \"\(name)\"")
        }
        for name in unused.sorted() {
            complain(
                "warning: environment \"\(source.environment ?? "")\" sets the variable \"\(name)\", which nothing uses"
            )
        }
        let replaced: Set<String> = Set(standIns.compactMap(\.parsed.createdName))
        return own.filter { replaced.isEmpty || $0.parsed.createdName.map(replaced.contains) != true } + standIns
    }

    private static func ordered(_ statements: [Statement]) throws(CommandFailure) -> [Statement] {
        var seen: [String: Statement] = [:]
        for statement in statements {
            guard let name: String = statement.parsed.createdName,
                let first: Statement = seen.updateValue(statement, forKey: name)
            else { continue }
            let reason: String = first.file.text == nil ? ". A seed needs no CREATE statement" : ""
            throw CommandFailure("\(statement.place): \"\(name)\" is already defined in \(first.place)\(reason)")
        }
        do { return try StatementOrder.of(statements.map(\.parsed)).map { statements[$0] } } catch {
            let lines: [String] = error.places.map {
                "\n  \(statements[$0].place): \(statements[$0].parsed.createdName ?? "")"
            }
            throw CommandFailure("these relations read each other in a cycle:" + lines.joined())
        }
    }

    /// An error about the text, at its place in the user's files.
    func describe(_ problem: Problem) -> String {
        guard !parts.isEmpty else { return File(path: path, text: text).describe(problem, at: problem.position) }
        if let position: Int = problem.position, let part = parts.last(where: { $0.start <= position }) {
            return part.statement.describe(problem, at: position - part.start + 1)
        }
        // Without a position, the statement is guessed: a rule's error begins with the rule's text, and other errors
        // name their relation.
        let statements: [Statement] = parts.map(\.statement)
        let meant: Statement? =
            statements.first { problem.message.hasPrefix($0.parsed.text + ":") }
            ?? problem.names.first.flatMap { name in statements.first { $0.parsed.createdName == name } }
        return meant?.describe(problem) ?? File(path: name.name, text: nil).describe(problem, at: nil)
    }
}

extension PipelineText.Problem {
    init(_ error: SQLError) {
        self.init(
            code: error.code.text, message: error.message, position: error.position, detail: error.detail,
            hint: error.hint)
    }

    init(_ error: SessionError) { self.init(answer: Failure(error).json.text) }

    init(answer body: String) {
        let row: OrderedRow? = OrderedRow(body[...])
        self.init(
            code: row?["code"] ?? "error", message: row?["message"] ?? body,
            position: row?["position"].flatMap { Int($0) },
            detail: row?["detail"], hint: row?["hint"])
    }
}
