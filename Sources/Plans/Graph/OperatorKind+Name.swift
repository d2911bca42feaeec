// Two properties of each kind of operator in a query plan: whether the operator sends rows to other worker threads, and
// the name under which users see it in printed plans and statistics.

extension OperatorKind {
    /// Whether the operator may send rows to other workers.
    package var isExchange: Bool {
        switch self {
        case .exchange, .broadcast: true
        default: false
        }
    }

    /// The operator's name in plans and statistics.
    package var name: String {
        switch self {
        case .source: "source"
        case .scan: "scan"
        case .values: "values"
        case .filter: "filter"
        case .project: "project"
        case .unionAll: "union all"
        case .upsert: "upsert"
        case .join(let join): join.kind == .inner ? "join" : "\(join.kind.rawValue) join"
        case .index: "index"
        case .lookup: "lookup"
        case .paths: "multiway join"
        case .recursion: "recursion"
        case .aggregate: "aggregate"
        case .topN: "top-n"
        case .expand: "expand"
        case .session: "session"
        case .process(let process): process.pattern == nil ? "processor" : "pattern"
        case .over: "over"
        case .temporal: "temporal filter"
        case .asOf: "asof join"
        case .records: "records"
        case .versions: "versions"
        case .watermark: "watermark"
        case .gate: "gate"
        case .exchange: "exchange"
        case .broadcast: "broadcast"
        case .repeated: "repeat"
        case .view: "view"
        case .sink: "sink"
        }
    }
}
