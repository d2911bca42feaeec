internal import Actors
internal import Commands
internal import Dataflow
internal import Foundation

/// The outcome of one of a user's test cases in `dataprism test`. Creating a result runs the case three times
/// (``CaseRun/Mode``): with all input in one batch, row by row, and with restarts. The first run whose rows differ from
/// the expected rows ends the test, and the report lists the missing and extra rows. This type also writes results as
/// JUnit XML.
struct CaseResult {
    let name: String
    let path: String
    let line: Int
    private(set) var seconds: Double = 0
    /// The report of a failure: one line, and then the tables of differences. It is empty if the case has passed.
    private(set) var report: [String] = []

    /// The most rows that a table of differences shows.
    private static let rowsMax: Int = 50

    init(_ plan: CasePlan, path: String, line: Int, store: SnapshotStore) async {
        (name, self.path, self.line) = (plan.name, path, line)
        let began: ContinuousClock.Instant = .now
        for way in CaseRun.Mode.allCases where report.isEmpty {
            do {
                report = differences(plan, try await CaseRun(plan, way, store: store))
            } catch {
                report = ["\(path):\(line): \(error)"]
            }
            let keys: [String] = Set(CaseWorkers.nodes(for: plan).flatMap(\.pluginKeys)).sorted()
            let impure: [String] = keys.compactMap { key in
                PluginPurity.finding(of: key).map {
                    "\(path):\(line): the function \(PluginSignature.titles([key])) is not pure: \($0)"
                }
            }
            report = impure + report
            guard !report.isEmpty, impure.isEmpty, way != .batch else { continue }
            report[0] += ", \(way.rawValue)"
            report.append(
                keys.isEmpty
                    ? "It passes in one batch, so this is a fault of Dataprism. Please report it."
                    : "It passes in one batch, so one of these is probably not pure: \(PluginSignature.titles(keys)).")
        }
        seconds = (.now - began) / .seconds(1)
    }

    private func differences(_ plan: CasePlan, _ run: CaseRun) -> [String] {
        var lines: [String] = []
        for (expectation, found) in zip(plan.expectations, run.found) {
            var counts: [[String?]: Int] = [:]
            for row in found { counts[row, default: 0] += 1 }
            for row in expectation.rows { counts[row, default: 0] -= 1 }
            let rows: [[String?]] = counts.sorted { Self.precedes($0.key, $1.key) }.flatMap { row, count in
                repeatElement([count < 0 ? "missing" : "extra"] + row, count: abs(count))
            }
            guard !rows.isEmpty else { continue }
            let missing: Int = rows.count { $0[0] == "missing" }
            lines.append(
                "\(path):\(expectation.line): \(expectation.subject) differs: \(missing) missing, \(rows.count - missing) extra, \(expectation.rows.count - missing) as expected"
            )
            lines += Self.table([""] + expectation.columns.map(\.name), rows)
        }
        for (name, columns, rows) in run.unexpected {
            let waits: Bool = rows.contains { $0[0] == RecordedFunction.waiting.text }
            lines.append(
                waits
                    ? "\(path):\(line): rows wait for answers. Add \"given FUNCTION\", with a column for each parameter and \"result\""
                    : "\(path):\(line): there are dead letters, but the case has no \"expect \(name)\"")
            lines += Self.table(columns, rows)
        }
        return lines
    }

    /// Orders rows for a report. Numbers are compared by value, and not as text.
    static func precedes(_ first: [String?], _ second: [String?]) -> Bool {
        first.lexicographicallyPrecedes(second) { a, b in
            let (x, y): (Double, Double) = (a.flatMap(Double.init) ?? .nan, b.flatMap(Double.init) ?? .nan)
            return (x.isNaN ? .infinity : x, a ?? "") < (y.isNaN ? .infinity : y, b ?? "")
        }
    }

    private static func table(_ names: [String], _ rows: [[String?]]) -> [String] {
        let cells: [[String]] = rows.prefix(rowsMax).map { $0.map { $0 ?? TableText.null } }
        let rest: [String] = rows.count > rowsMax ? ["and \(rows.count - rowsMax) more"] : []
        return (TableText.lines(names, cells, isNumber: names.map { _ in false }) + rest).map { "  " + $0 }
    }

    // MARK: JUnit

    /// Returns the results as JUnit XML, with a test suite for each file.
    static func junit(_ results: [CaseResult]) -> String {
        func counts(_ some: [CaseResult]) -> String {
            let seconds: String = String(format: "%.3f", some.reduce(0) { $0 + $1.seconds })
            return "tests=\"\(some.count)\" failures=\"\(some.count { !$0.report.isEmpty })\" time=\"\(seconds)\""
        }
        var lines: [String] = ["<?xml version=\"1.0\" encoding=\"UTF-8\"?>", "<testsuites \(counts(results))>"]
        for (path, own) in Dictionary(grouping: results, by: \.path).sorted(by: { $0.key < $1.key }) {
            lines.append("  <testsuite name=\"\(xml(path))\" \(counts(own))>")
            for result in own {
                let head: String =
                    "    <testcase name=\"\(xml(result.name))\" classname=\"\(xml(path))\" file=\"\(xml(path))\" "
                    + "line=\"\(result.line)\" time=\"\(String(format: "%.3f", result.seconds))\""
                let text: String = result.report.map(xml).joined(separator: "\n")
                lines.append(
                    result.report.first.map { "\(head)><failure message=\"\(xml($0))\">\(text)</failure></testcase>" }
                        ?? head + "/>")
            }
            lines.append("  </testsuite>")
        }
        return (lines + ["</testsuites>\n"]).joined(separator: "\n")
    }

    private static func xml(_ text: String) -> String {
        let escapes: [Unicode.Scalar: String] = [
            "&": "&amp;", "<": "&lt;", ">": "&gt;", "\"": "&quot;", "\u{FFFE}": "\u{FFFD}", "\u{FFFF}": "\u{FFFD}",
        ]
        return TableText.printable(text).replacingScalars { escapes[$0] }
    }
}
