internal import Commands
internal import Dataflow
internal import Foundation

/// Users test their SQL pipelines with `dataprism test`, which reads test cases from `.test` files (see
/// docs/testing.md). A case has steps such as `given orders` and `expect revenue`, each followed by a table of rows
/// between `|` bars.
///
/// This type parses such a file, finds the pipeline that the file tests, and formats tables in the same syntax for
/// `dataprism test record`. Names and values are still text; ``CasePlan`` checks them against the pipeline.
struct CaseFile {
    /// A table between bars. Cells are nil for `NULL`, and missing if they are empty.
    struct Table {
        var names: [String] = []
        var rows: [(line: Int, cells: [Int: String?])] = []
    }

    struct Step {
        enum Kind { case clock, given, delete, expect }

        let kind: Kind
        let line: Int
        /// A time, a relation or a query.
        var subject: String
        /// The file with the records, and the name of the source partition from which they are said to come.
        var path: String?
        var origin: String?
        var isEmpty: Bool = false
        var table: Table = Table()
        /// Records as a client would push them.
        var records: [String] = []
    }

    struct Case {
        let name: String
        let line: Int
        var steps: [Step]
    }

    static let ending: String = "test"

    let path: String
    /// The path that the file's `pipeline` line names.
    private var named: String?
    private(set) var cases: [Case] = []
    /// The steps before the first case. Each case begins with them.
    private var common: [Step] = []

    init(path: String) throws(ConfigurationFailure) {
        let bytes: [UInt8] = try Self.contents(of: path)
        guard let text: String = String(validating: bytes, as: UTF8.self) else {
            throw ConfigurationFailure("\(path): the file is not valid UTF-8")
        }
        try self.init(text, path: path)
        guard !cases.isEmpty else {
            throw ConfigurationFailure("\(path): the file has no line that begins with \"case\"")
        }
    }

    init(_ text: String, path: String) throws(ConfigurationFailure) {
        self.path = path
        let lines: [Substring] = text.trimmingPrefix("\u{FEFF}").split(omittingEmptySubsequences: false) {
            $0 == "\n" || $0 == "\r\n"
        }
        for (index, whole) in lines.enumerated() {
            let line: String = whole.trimmingCharacters(in: .whitespaces)
            if !line.isEmpty, !line.hasPrefix("#"), !line.hasPrefix("--") { try read(line, index + 1) }
        }
        for step in common + cases.flatMap(\.steps) { try check(step) }
        for one in cases where !one.steps.contains(where: { $0.kind == .expect }) {
            throw failure(one.line, "case \"\(one.name)\" expects nothing")
        }
        for index in cases.indices { cases[index].steps.insert(contentsOf: common, at: 0) }
    }

    /// The path of the pipeline under test: the one that the file names, or else the project around the file, or else
    /// the SQL file beside it.
    var pipeline: String {
        if let named { return named }
        let beside: String = (path as NSString).deletingPathExtension + ".sql"
        guard let folder: String = Project.folder(around: (path as NSString).deletingLastPathComponent) else {
            return beside
        }
        guard access(beside, F_OK) == 0 else { return folder }
        // Other tools have a project.yaml, too.
        guard case .success(let files) = Result(catching: { try Project(folder: folder).files() }) else {
            return beside
        }
        func real(_ path: String) -> String { URL(fileURLWithPath: path).resolvingSymlinksInPath().path }
        return (files.sql + files.standIns).map(real).contains(real(beside)) ? folder : beside
    }

    static func contents(of path: String) throws(ConfigurationFailure) -> [UInt8] {
        do {
            return Array(try Data(contentsOf: URL(filePath: path)))
        } catch {
            throw ConfigurationFailure("\(path): cannot be read: \(error.localizedDescription)")
        }
    }

    func failure(_ line: Int, _ message: String) -> ConfigurationFailure {
        ConfigurationFailure("\(path):\(line): \(message)")
    }

    /// Resolves a path in the test file against that file's folder.
    private func resolved(_ name: String) -> String {
        name.hasPrefix("/")
            ? name : ((path as NSString).deletingLastPathComponent as NSString).appendingPathComponent(name)
    }

    /// The steps of the case that is being read.
    private var steps: [Step] {
        _read { yield cases.last?.steps ?? common }
        _modify {
            if cases.isEmpty { yield &common } else { yield &cases[cases.count - 1].steps }
        }
    }

    private mutating func read(_ line: String, _ number: Int) throws(ConfigurationFailure) {
        if let first: Character = line.first, "|{>".contains(first) { return try add(line, number) }
        let word: Substring = line.prefix { !$0.isWhitespace }
        let rest: String = line.dropFirst(word.count).trimmingCharacters(in: .whitespaces)
        let kinds: [String: Step.Kind] = ["clock": .clock, "given": .given, "delete": .delete, "expect": .expect]
        guard kinds[word.lowercased()] != nil || ["case", "pipeline"].contains(word.lowercased()) else {
            throw failure(number, "\"\(word.prefix(40))\" is not case, given, delete, clock, expect or pipeline")
        }
        guard !rest.isEmpty else { throw failure(number, "something must follow \"\(word)\"") }
        if let kind: Step.Kind = kinds[word.lowercased()] { return steps.append(step(kind, rest, number)) }
        if word.lowercased() == "pipeline" {
            guard cases.isEmpty else { throw failure(number, "\"pipeline\" must stand before the first case") }
            return named = resolved(rest)
        }
        if let other: Case = cases.first(where: { $0.name == rest }) {
            throw failure(number, "the case in line \(other.line) has the same name")
        }
        cases.append(Case(name: rest, line: number, steps: []))
    }

    private func step(_ kind: Step.Kind, _ text: String, _ number: Int) -> Step {
        var step: Step = Step(kind: kind, line: number, subject: text)
        func cut(_ word: String) -> String? {
            guard let range = step.subject.range(of: " \(word)", options: [.backwards, .caseInsensitive]) else {
                return nil
            }
            defer { step.subject = step.subject[..<range.lowerBound].trimmingCharacters(in: .whitespaces) }
            return step.subject[range.upperBound...].trimmingCharacters(in: .whitespaces)
        }
        if kind == .expect, text.lowercased().hasSuffix(" is empty") { step.isEmpty = cut("is empty") != nil }
        if kind == .given { (step.origin, step.path) = (cut("origin "), cut("from ").map(resolved)) }
        return step
    }

    /// Adds a row or a record to the last step.
    private mutating func add(_ line: String, _ number: Int) throws(ConfigurationFailure) {
        guard let last: Int = steps.indices.last, steps[last].kind != .clock, steps[last].path == nil,
            !steps[last].isEmpty
        else { throw failure(number, "rows must follow a line such as \"given TABLE\" or \"expect VIEW\"") }
        let isRow: Bool = line.hasPrefix("|")
        guard isRow ? steps[last].records.isEmpty : steps[last].kind == .given && steps[last].table.names.isEmpty else {
            throw failure(number, "records as they are pushed need a \"given\" of their own")
        }
        guard isRow else {
            return steps[last].records.append(line.hasPrefix(">") ? String(line.dropFirst().trimmingPrefix(" ")) : line)
        }
        // The separator line below the column names, as in Markdown, is skipped.
        if line.contains("--"), line.allSatisfy("|-+: ".contains) { return }
        guard let cells: [(text: String, isQuoted: Bool)] = Self.cells(line) else {
            throw failure(number, "a quote is not closed, or text follows it; write a quote within quotes as ''")
        }
        let names: [String] = steps[last].table.names
        guard !names.isEmpty else {
            guard Set(cells.map(\.text)).count == cells.count else { throw failure(number, "a column is named twice") }
            return steps[last].table.names = cells.map(\.text)
        }
        guard cells.count == names.count else {
            throw failure(number, "the row has \(cells.count) values, but there are \(names.count) columns")
        }
        var values: [Int: String?] = [:]
        for (index, cell) in cells.enumerated() where cell.isQuoted || !cell.text.isEmpty {
            values[index] = .some(!cell.isQuoted && cell.text == "NULL" ? nil : cell.text)
        }
        steps[last].table.rows.append((number, values))
    }

    /// Splits a table's line into cells. Returns nil if a quote is wrong. Within quotes, `''` is a quote, and `\n`,
    /// `\r` and `\\` mean the same as in JSON.
    private static func cells(_ line: String) -> [(text: String, isQuoted: Bool)]? {
        var rest: Substring.UnicodeScalarView = line.unicodeScalars.dropFirst()
        var cells: [(text: String, isQuoted: Bool)] = []
        func skipBlanks() { rest = rest.drop { $0 == " " || $0 == "\t" } }
        while !rest.isEmpty {
            skipBlanks()
            guard rest.first == "'" else {
                let text: Substring.UnicodeScalarView = rest.prefix { $0 != "|" }
                cells.append((String(text).trimmingCharacters(in: .whitespaces), false))
                rest = rest[text.endIndex...].dropFirst()
                continue
            }
            rest.removeFirst()
            var text: String.UnicodeScalarView = String.UnicodeScalarView()
            while true {
                guard let next: Unicode.Scalar = rest.popFirst() else { return nil }
                if next == "'" {
                    guard rest.first == "'" else { break }
                    rest.removeFirst()
                }
                let escaped: Unicode.Scalar? = next == "\\" ? rest.first.flatMap { Self.escapes[$0] } : nil
                if escaped != nil { rest.removeFirst() }
                text.append(escaped ?? next)
            }
            skipBlanks()
            guard rest.popFirst() ?? "|" == "|" else { return nil }
            cells.append((String(text), true))
        }
        return cells
    }

    private static let escapes: [Unicode.Scalar: Unicode.Scalar] = ["n": "\n", "r": "\r", "\\": "\\"]

    private func check(_ step: Step) throws(ConfigurationFailure) {
        guard step.kind != .clock, step.table.rows.isEmpty, step.records.isEmpty, step.path == nil, !step.isEmpty,
            step.kind != .expect || step.table.names.isEmpty
        else { return }
        let hint: String = step.kind == .expect ? "; for none, write: expect \(step.subject) is empty" : ""
        throw failure(step.line, "no rows follow\(hint)")
    }

    // MARK: Writing

    /// The lines of a table, as ``init(_:path:)`` reads them. nil stands for NULL.
    static func lines(_ names: [String], _ rows: [[String?]]) -> [String] {
        let cells: [[String]] = ([names] + rows).map { $0.map(cell) }
        let widths: [Int] = names.indices.map { index in cells.map { TableText.width($0[index]) }.max() ?? 0 }
        return cells.map { row in
            zip(row, widths).map { "| \($0)\(String(repeating: " ", count: $1 - TableText.width($0))) " }.joined() + "|"
        }
    }

    private static func cell(_ value: String?) -> String {
        guard let value else { return "NULL" }
        let isPlain: Bool =
            value != "NULL" && value == value.trimmingCharacters(in: .whitespaces) && value.utf8.first != 0x27
            && !value.allSatisfy("-+: ".contains)
            && !value.unicodeScalars.contains { "|\n\r".unicodeScalars.contains($0) }
        let quoted: [Unicode.Scalar: String] = ["'": "''", "\n": "\\n", "\r": "\\r", "\\": "\\\\"]
        return isPlain ? value : "'\(value.replacingScalars { quoted[$0] })'"
    }
}
