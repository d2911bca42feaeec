internal import Dataflow

// Advice for a failed query that uses the windows or clauses of Flink SQL, RisingWave, Materialize or ksqlDB. Each
// piece of advice says how to write the same in Dataprism, and goes into the error's hint.

extension ForeignText {
    var queryAdvice: [String] {
        [viewAdvice, tableWindowAdvice, groupWindowAdvice, ksqlWindowAdvice].compactMap(\.self)
            + Self.clauses.filter { after($0.words, in: tokens) != nil }.map(\.advice)
    }

    private static let clauses: [(words: String, advice: String)] = [
        (
            "emit changes",
            "Leave EMIT CHANGES out: a materialized view always follows changes, and SUBSCRIBE sends them."
        ),
        ("emit final", "For EMIT FINAL, write EMIT ON WINDOW CLOSE in a materialized view."),
        ("mz_now (", "For mz_now(), write now(), and compare it with a time."),
        (
            "as of proctime (",
            "For AS OF PROCTIME(), write FOR SYSTEM_TIME AS OF e._append_time, where e is the table of the events."
        ),
        ("in cluster", "Leave IN CLUSTER out: all nodes share all work."),
        ("( appendonly", "Leave appendonly out: a table without a primary key only grows."),
        ("lateral table (", "For LATERAL TABLE(f(x)), write LATERAL f(x)."),
        ("grace period", "For GRACE PERIOD, give the table the option lateness."),
    ]

    /// ksqlDB's `CREATE STREAM name AS SELECT`.
    private var viewAdvice: String? {
        var rest: Tokens = tokens
        guard take("create", from: &rest) else { return nil }
        _ = take("or replace", from: &rest)
        guard take("stream", from: &rest) || take("table", from: &rest) && after("emit", in: rest) != nil,
            after("as select", in: rest) != nil
        else { return nil }
        return "Begin with: CREATE MATERIALIZED VIEW \(takeName(from: &rest)) AS. To write it to a topic, add a sink."
    }

    /// Flink's `TABLE(TUMBLE(TABLE t, DESCRIPTOR(at), …))`.
    private var tableWindowAdvice: String? {
        for name in QueryBinder.windowNames {
            guard let rest: Tokens = after("table ( \(name)", in: tokens) else { continue }
            let arguments: [String] = rest.bracketed.items.map { given in
                var own: Tokens = after("= >", in: given) ?? given
                _ = take("table", from: &own)
                return take("descriptor", from: &own) ? text(own.bracketed) : interval(own)
            }
            return "Write the window as: FROM \(name)(\(arguments.joined(separator: ", ")))."
        }
        return nil
    }

    /// Flink's `GROUP BY TUMBLE(at, …)`.
    private var groupWindowAdvice: String? {
        guard let groups: Tokens = after("group by", in: tokens) else { return nil }
        for var item in groups.items {
            guard let name: String = QueryBinder.windowNames.first(where: { take($0, from: &item) }),
                item.first?.isSymbol("(") == true
            else { continue }
            return window(name, item.bracketed.items.map { interval($0) })
                + " These also stand for \(name.uppercased())_START and \(name.uppercased())_END."
        }
        return nil
    }

    /// `WINDOW HOPPING (SIZE 1 HOUR, ADVANCE BY 1 MINUTE)`.
    private var ksqlWindowAdvice: String? {
        for (word, name) in [("tumbling", "tumble"), ("hopping", "hop"), ("session", "session")] {
            guard let items: [Tokens] = after("window \(word)", in: tokens)?.bracketed.items,
                let first: Tokens = items.first
            else { continue }
            let slides: [Tokens] = items.compactMap { after("advance by", in: $0) }
            let lengths: [String] = (slides + [after("size", in: first) ?? first]).map { "INTERVAL '\(length($0))'" }
            return window(name, ["its_time_column"] + lengths)
        }
        return nil
    }

    private func window(_ name: String, _ arguments: [String]) -> String {
        var rest: Tokens = after("from", in: tokens) ?? []
        let table: String = rest.first?.identifier(in: bytes) == nil ? "its_table" : takeName(from: &rest)
        return
            "Write the window as: FROM \(name)(\(([table] + arguments).joined(separator: ", "))), and group by window_start and window_end."
    }

    /// Writes an interval in Dataprism's syntax. Any other value stays as it is.
    private func interval(_ part: Tokens) -> String {
        part.first?.isWord("interval", in: bytes) == true ? "INTERVAL '\(length(part))'" : text(part)
    }
}
