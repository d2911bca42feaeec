internal import Dataflow

// The parts of EXPLAIN that PostgreSQL's clients expect: the parsing of its options (whose syntax VACUUM shares), a
// cost estimate for the first line, and the output as JSON, XML or YAML.

/// The options of an EXPLAIN statement, such as ANALYZE and FORMAT, which stand between EXPLAIN and the explained
/// statement.
package struct ExplainOptions: Sendable {
    enum Format: String { case text, json, xml, yaml }

    /// The statement also runs.
    var isAnalyze: Bool = false
    /// Whether the first line ends with an estimate. nil if the statement does not say.
    var showsCosts: Bool?
    /// Whether the plan of a view may read equal operators of other views. `SHARING false` shows all of its steps.
    var allowsSharing: Bool = true
    var format: Format = .text

    /// The options that are accepted, but add nothing to a plan here.
    private static let idle: Set<String> = ["verbose", "settings", "buffers", "wal", "timing", "summary"]

    init(_ parser: inout StatementParser) throws(Failure) {
        guard parser.sees("("), !["SELECT", "WITH", "VALUES", "TABLE", "("].contains(where: { parser.sees("( " + $0) })
        else {
            isAnalyze = parser.take("ANALYZE") || parser.take("ANALYSE")
            _ = parser.take("VERBOSE")
            return
        }
        for option in try parser.utilityOptions() { try take(option) }
    }

    private mutating func take(_ option: OptionSyntax) throws(Failure) {
        if option.name == "format" {
            guard let known: Format = Format(rawValue: option.value) else {
                throw Failure(
                    .invalidParameterValue, "unrecognized value for EXPLAIN option \"format\": \"\(option.value)\"",
                    at: option.location)
            }
            return format = known
        }
        guard Self.idle.contains(option.name) || ["analyze", "analyse", "costs", "sharing"].contains(option.name) else {
            throw Failure(.syntaxError, "unrecognized EXPLAIN option \"\(option.name)\"", at: option.location)
        }
        guard let flag: Bool = option.flag else {
            throw Failure(.syntaxError, "\(option.name) requires a Boolean value")
        }
        switch option.name {
        case "analyze", "analyse": isAnalyze = flag
        case "costs": showsCosts = flag
        case "sharing": allowsSharing = flag
        default: break
        }
    }

    /// The rows of the answer for the lines of a plan.
    package func rows(_ lines: [String]) -> [String] {
        guard format != .text else { return lines }
        var rest: ArraySlice<String> = lines[...]
        var plan: PlanTree = PlanTree(&rest)
        while !rest.isEmpty { plan.inputs.append(PlanTree(&rest)) }
        return switch format {
        case .json: ["[{\"Plan\": \(plan.json)}]"]
        case .xml: ["<explain xmlns=\"http://www.postgresql.org/2009/explain\"><Query>\(plan.xml)</Query></explain>"]
        case .yaml, .text: [(["- Plan:"] + plan.yaml.map { "    " + $0 }).joined(separator: "\n")]
        }
    }
}

/// The plan of an EXPLAIN ANALYZE, before the query has run.
package struct ExplainedPlan: Sendable {
    package var lines: [PlanLine]
    package var options: ExplainOptions
}

/// The cost, row count and row width that EXPLAIN shows on its first line, in PostgreSQL's format. They are guessed
/// from the form of the plan.
struct PlanEstimate {
    static let opening: String = "  (cost="

    private let plan: Plan
    private let limit: Int?
    /// The number of columns that the query shows. Further columns are only for ordering.
    private let shown: Int

    init(_ plan: Plan, of query: BoundQuery) { (self.plan, limit, shown) = (plan, query.limit, query.columns.count) }

    private static func rows(_ plan: Plan) -> Double { plan.isAtMostOneRow ? 1 : min(Cardinality.rows(plan), 1e15) }

    /// A look-up by key does not read the other rows.
    private static func work(_ plan: Plan) -> Double {
        if case .filter(.leaf, _) = plan, plan.isAtMostOneRow { return 1 }
        return plan.inputs.reduce(rows(plan)) { min($0 + work($1), 1e17) }
    }

    /// The text that follows the plan's first line. postgres_fdw reads it.
    var text: String {
        let (cents, rows): (Int, Int) = (Int(Self.work(plan)), min(Int(Self.rows(plan)), max(limit ?? .max, 1)))
        let width: Int = plan.types.prefix(shown).reduce(0) { $0 + ($1.storage == .bytes ? 32 : $1.storage.stride) }
        return
            "\(Self.opening)0.00..\(cents / 100).\(String(100 + cents % 100).dropFirst()) rows=\(rows) width=\(width))"
    }
}

/// The lines of a plan as a document.
private struct PlanTree {
    var title: String
    /// The parts of a ``PlanEstimate``, by PostgreSQL's names.
    var figures: [(name: String, value: Substring)] = []
    var inputs: [PlanTree] = []

    /// Takes a line, and those behind it that are indented further.
    init(_ lines: inout ArraySlice<String>) {
        func depth(_ line: String) -> Int { line.utf8.prefix { $0 == UInt8(ascii: " ") }.count }
        let line: String = lines.popFirst() ?? ""
        title = String(line.drop { $0 == " " })
        let opening: Int? = Array(title).lastIndex(of: "(").map { $0 - 2 }
        if let opening, opening > 0, title.dropFirst(opening).hasPrefix(PlanEstimate.opening) {
            let numbers: [Substring] = title.dropFirst(opening + PlanEstimate.opening.count + "0.00..".count)
                .split { !$0.isNumber && $0 != "." }
            figures = zip(["Startup Cost", "Total Cost", "Plan Rows", "Plan Width"], ["0.00"] + numbers).map {
                ($0, $1)
            }
            title = String(title.prefix(opening))
        }
        while let next: String = lines.first, depth(next) > depth(line) { inputs.append(PlanTree(&lines)) }
    }

    private var quoted: String { JSONFormat.quoted(title) }

    var json: String {
        let plans: [String] = inputs.isEmpty ? [] : ["\"Plans\": [\(inputs.map(\.json).joined(separator: ", "))]"]
        let fields: [String] = ["\"Node Type\": \(quoted)"] + figures.map { "\"\($0.name)\": \($0.value)" }
        return "{\((fields + plans).joined(separator: ", "))}"
    }

    var yaml: [String] {
        var lines: [String] = ["Node Type: \(quoted)"] + figures.map { "\($0.name): \($0.value)" }
        if !inputs.isEmpty { lines.append("Plans:") }
        for input in inputs { lines += input.yaml.enumerated().map { ($0 == 0 ? "  - " : "    ") + $1 } }
        return lines
    }

    var xml: String {
        let escaped: [String] = title.unicodeScalars.map {
            $0 == "&" ? "&amp;" : $0 == "<" ? "&lt;" : $0 == ">" ? "&gt;" : $0.value < 0x20 ? " " : String($0)
        }
        var text: String = "<Node-Type>\(escaped.joined())</Node-Type>"
        for (name, value) in figures {
            let tag: String = name.split(separator: " ").joined(separator: "-")
            text += "<\(tag)>\(value)</\(tag)>"
        }
        if !inputs.isEmpty { text += "<Plans>\(inputs.map(\.xml).joined())</Plans>" }
        return "<Plan>\(text)</Plan>"
    }
}

extension StatementParser {
    /// `(name [value], …)`, as EXPLAIN and VACUUM have it. Without a value, an option is true.
    package mutating func utilityOptions() throws(Failure) -> [OptionSyntax] {
        var options: [OptionSyntax] = []
        try expect("(")
        repeat {
            let start: Int = location
            var option: OptionSyntax = OptionSyntax(
                name: try identifier(allowsKeywords: true), value: "true", location: start)
            switch rest.first?.kind {
            case .string: option.value = try string()
            case .number: option.value = String(try integer(in: 0...Int64.max))
            case .word, .quotedIdentifier: option.value = try identifier(allowsKeywords: true)
            case .symbol, nil: break
            }
            options.append(option)
        } while take(",")
        try expect(")")
        return options
    }
}

extension ParsedStatement {
    /// The statement as clients of PostgreSQL's protocol mean it: a plan has costs unless it says otherwise.
    package var withCosts: ParsedStatement {
        guard case .explain(let inner, var options) = syntax, options.showsCosts == nil else { return self }
        var statement: ParsedStatement = self
        options.showsCosts = true
        statement.syntax = .explain(inner, options)
        return statement
    }

    /// The name of the materialized view that it creates, in parts. nil for other statements.
    package var createdView: [String]? {
        guard case .createView(let view) = syntax, view.isMaterialized else { return nil }
        return [view.name.qualifier, view.name.name].compactMap { $0 }
    }
}
