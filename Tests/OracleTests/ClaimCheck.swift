import Dataflow
import SQL
import Testing

/// Checks what the planner has proved of one operator on the rows that really leave it.
struct ClaimCheck {
    let what: String
    let claims: RowClaims
    let imports: [ImportedRows]
    /// For each key, how many rows have each of its values.
    private var counts: [[String: Int64]]
    /// Those of the last epoch. Operators may answer a watermark within its epoch.
    private var watermarks: [RelationID: Int64] = [:]

    init(_ node: GraphNode, _ claims: RowClaims, of statement: String, _ workers: [Worker], checksKeys: Bool) {
        what = "\(node.kind.name) \(node.id) of \(statement)"
        self.claims = claims
        imports = workers.compactMap { $0.open(ImportPlan.StateImport(outputOf: node), rows: []) }
        counts = checksKeys ? claims.keys.map { _ in [:] } : []
    }

    /// The operators between a comparison with the clock and its filter. They have a row for each span of time. The planner
    /// keeps the key for them, because the filter shows only one span at a time.
    static func spansOfClock(in nodes: [GraphNode]) -> Set<OperatorID> {
        var found: Set<OperatorID> = []
        for node in nodes {
            switch node.kind {
            case .expand(let expand) where expand.functions[0].key.hasPrefix("clock_"): found.insert(node.id)
            case .project where found.contains(node.inputs[0]): found.insert(node.id)
            default: break
            }
        }
        return found
    }

    mutating func endEpoch(watermarks new: [RelationID: Int64]) {
        var broken = Set<String>()
        for stateImport in imports {
            while let rows = stateImport.next(upTo: .max) {
                for row in 0..<rows.count {
                    take(rows.columns.map { $0.datum(at: row) }, rows.weight(at: row), &broken)
                }
            }
        }
        for (key, counts) in zip(claims.keys, counts) where counts.values.contains(where: { $0 > 1 }) {
            broken.insert("key \(key)")
        }
        if !broken.isEmpty { Issue.record("false claims \(broken.sorted()): \(what)") }
        watermarks = new
    }

    private mutating func take(_ row: [Datum], _ weight: Int64, _ broken: inout Set<String>) {
        if claims.isAppendOnly, weight < 0 { broken.insert("append-only") }
        for column in row.indices where !claims.isNullable[column] && row[column] == .null {
            broken.insert("not null \(column)")
        }
        for (number, key) in zip(counts.indices, claims.keys) {
            counts[number][RowTexts.row(key.map { row[$0] }), default: 0] += weight
        }
        for proof in claims.eventTimes {
            let time: Int64
            switch row[proof.column] {
            case .timestamp(let own), .timestamptz(let own): time = own
            case .date(let day): time = Int64(day) * Timestamp.microsecondsPerDay
            default: continue
            }
            if proof.sources.allSatisfy({ watermarks[$0] ?? .min > time + proof.offset }) {
                broken.insert("event time \(proof.column)")
            }
        }
    }
}
