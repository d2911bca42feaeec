package import Dataflow

/// Formats the output of EXPLAIN ANALYZE. It adds each operator's measured rows, time and state to that operator's line
/// of the plan.
package enum PlanText {
    package static func lines(_ plan: [PlanLine], _ statistics: [OperatorStatistics]) -> [String] {
        let done = Dictionary(statistics.map { ($0.id, $0) }) { first, _ in first }
        return plan.map { line in
            guard let id = line.id, let part = done[id] else { return line.text }
            return "\(line.text) (\(description(part))\(line.rows.map { ", estimated out \($0)" } ?? ""))"
        }
    }

    package static func description(_ part: OperatorStatistics) -> String {
        let micros = part.nanoseconds / 1000
        let time = "\(micros / 1000).\(String(1000 + micros % 1000).dropFirst()) ms"
        return
            "rows in \(part.rowsIn), out \(part.rowsOut), \(time), \(part.stateEntries) entries, \(part.stateBytes) bytes"
            + (part.diskBytes.map { ", \($0) bytes on disk" } ?? "")
            + (part.comparedPairs.map { ", \($0) pairs compared" } ?? "")
    }
}
