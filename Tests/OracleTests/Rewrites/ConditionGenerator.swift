/// Random queries whose conditions the planner rewrites: limits on the distance between two sides of a join, long lists,
/// and comparisons with the clock.
///
/// They read the tables `{a}` and `{b}`, which have the columns of ``columns``, and mean the same in PostgreSQL.
struct ConditionGenerator {
    struct Query {
        var sql: String
        /// Computes each part of the condition for all rows. If that does not fail, no order of the parts does.
        var parts: String
        /// Whether it shows the pairs for which all parts are true, so that a pair that fails changes no other row.
        var isConjunction: Bool = false
    }

    /// Each has its name and its type. `at` may be the event time, and `day` is a date as people write it.
    static let columns: [[String]] = [
        ["id", "integer"], ["at", "timestamp"], ["k", "integer"], ["i", "integer"], ["n", "numeric"],
        ["f", "double precision"], ["ts", "timestamp"], ["due", "timestamp"], ["tz", "timestamptz"], ["day", "text"],
    ]

    /// The ordinary values of each type. Times lie around the end of a month, on which Europe's clocks change.
    static let values: [String: [String]] = {
        let times = [
            "2024-02-29 01:30:00", "2024-03-30 02:30:00", "2024-03-31 00:30:00", "2024-03-31 01:30:00",
            "2024-03-31 02:30:00", "2024-03-31 03:30:00", "2024-04-01 01:30:00", "2024-04-30 01:30:00",
        ]
        return [
            "integer": ["0", "1", "2", "3"], "numeric": ["0", "1.5", "1.51", "-2", "3"],
            "double precision": ["0", "1.5", "-2", "3"], "timestamp": times, "timestamptz": times.map { $0 + "+00" },
            "text": ["03/04/2024", "04/03/2024", "01/04/2024", "2024-03-31"],
        ]
    }()

    private var choices: Choices

    init(seed: UInt64) { choices = Choices(seed: seed) }

    mutating func query() -> Query {
        switch choices.below(10) {
        case 0: filter(by: list())
        case 1: filter(by: clockComparison())
        case 2: comparisonWithTotal()
        default: join()
        }
    }

    private func filter(by condition: String) -> Query {
        Query(
            sql: "SELECT id, true AS holds FROM {a} a WHERE \(condition) UNION ALL SELECT id, \(condition) FROM {a} a",
            parts: "SELECT \(condition) FROM {a} a")
    }

    private mutating func comparisonWithTotal() -> Query {
        let column = choices.pick(["i", "n", "f", "ts", "tz"])
        let difference = "a.\(column) - (SELECT \(choices.pick(["min", "max"]))(\(column)) FROM {b})"
        let condition =
            column.hasPrefix("t")
            ? "\(difference) \(inequality()) \(interval())"
            : "\(choices.pick([difference, "abs(\(difference))"])) \(inequality()) \(number())"
        return Query(sql: "SELECT id FROM {a} a WHERE \(condition)", parts: "SELECT \(condition) FROM {a} a")
    }

    // MARK: joins

    private mutating func join() -> Query {
        // Limits on the same two columns make a band.
        let pair = [choices.pick(["ts", "ts", "tz", "at", "at"]), choices.pick(["ts", "ts", "tz", "at", "at"])]
        let limits = (0..<choices.pick([1, 1, 2, 2, 3])).map { _ in limit(on: pair) }
        let hasOr = limits.count > 1 && choices.chance(15)
        let negation = choices.chance(15) ? "NOT " : ""
        var condition = limits.map { "\(negation)(\($0))" }.joined(separator: hasOr ? " OR " : " AND ")
        if choices.chance(50) { condition = "a.k = b.k AND (\(condition))" }
        let order = "b.\(pair[1]) \(choices.pick(["DESC", "ASC"])), b.id"
        let shapes = [
            "SELECT a.id, b.id AS b FROM {a} a JOIN {b} b ON \(condition)",
            "SELECT a.id, b.id AS b FROM {a} a LEFT JOIN {b} b ON \(condition)",
            "SELECT a.id, b.id AS b FROM {a} a FULL JOIN {b} b ON a.k = b.k AND (\(condition))",
            "SELECT id FROM {a} a WHERE EXISTS (SELECT FROM {b} b WHERE \(condition))",
            "SELECT id FROM {a} a WHERE NOT EXISTS (SELECT FROM {b} b WHERE \(condition))",
            "SELECT id, (SELECT max(b.\(pair[1])) FROM {b} b WHERE \(condition)) AS m FROM {a} a",
            "SELECT id, (SELECT b.id FROM {b} b WHERE \(condition) ORDER BY \(order) LIMIT 1) AS b FROM {a} a",
        ]
        let shape = choices.chance(30) ? 0 : choices.below(shapes.count)
        let parts = limits.enumerated().map { "\($1) AS p\($0)" }.joined(separator: ", ")
        return Query(
            sql: shapes[shape], parts: "SELECT \(parts) FROM {a} a CROSS JOIN {b} b",
            isConjunction: shape == 0 && !hasOr)
    }

    /// A comparison of both sides. `times` are the columns of `a` and of `b` that it uses if it compares times.
    private mutating func limit(on times: [String]) -> String {
        let isSwapped = choices.chance(50)
        let (first, second) = isSwapped ? ("b", "a") : ("a", "b")
        let x = "\(first).\(times[isSwapped ? 1 : 0])"
        let y = "\(second).\(times[isSwapped ? 0 : 1])"
        let u = "\(first).\(choices.pick(["n", "n", "i", "f"]))"
        let v = "\(second).\(choices.pick(["n", "n", "i"]))"
        let third = "\(choices.pick(["a", "b"])).due"
        let symbol = inequality()
        let length = interval()
        let seconds = choices.pick(["0", "3600", "-3600", "86400", "0.5"])
        let limit = number()
        let epoch = choices.pick(["extract(epoch FROM ", "extract(epoch FROM ", "date_part('epoch', "])
        return choices.pick([
            "\(u) - \(v) \(symbol) \(limit)", "\(limit) \(symbol) \(u) - \(v)", "abs(\(u) - \(v)) \(symbol) \(limit)",
            "\(u) \(symbol) \(v) + \(limit)", "\(x) \(symbol) \(y)", "\(x) - \(y) \(symbol) \(length)",
            "\(x) \(symbol) \(y) + \(length)", "\(x) - \(length) \(symbol) \(y)", "\(x) - \(y) = \(length)",
            "\(x) - \(third) \(symbol) \(y) - \(third)", "\(x) + (\(third) - \(y)) \(symbol) \(third) + \(length)",
            "\(epoch)\(x) - \(y)) \(symbol) \(seconds)", "abs(\(epoch)\(x) - \(y))) / 3600 \(symbol) 1",
            "\(epoch)\(x)) - \(epoch)\(y)) \(symbol) \(seconds)",
            "abs(\(epoch)\(x)) - \(epoch)\(y))) \(symbol) \(seconds)",
            "\(epoch)\(x)) - \(epoch)\(third)) \(symbol) \(epoch)\(y)) - \(epoch)\(third)) + \(seconds)",
            "\(x)::date - \(y)::date \(symbol) 1", "date_trunc('day', \(x)) \(symbol) \(y) + \(length)",
            "greatest(\(x), \(y)) - least(\(x), \(y)) \(symbol) \(length)",
            "(\(x), INTERVAL '1 hour') OVERLAPS (\(y), \(y) + \(length))",
            "\(first).day::date \(symbol) \(y)", "\(first).day::timestamptz - \(y) \(symbol) \(length)",
        ])
    }

    // MARK: one table

    private mutating func list() -> String {
        let fields = (0..<choices.pick([1, 1, 2, 3])).map { _ in choices.pick(Array(Self.columns.dropFirst(2))) }
        let nullShare = choices.pick([0, 0, 3])
        let pools = fields.map { field in
            // A list that had every value would always be true.
            let all = Self.values[field[1], default: []] + SQLTypes.extreme[field[1], default: []]
            return (0..<3).map { _ in SQLTypes.literal(choices.pick(all), field[1]) }
        }
        let items = (0..<(30 + choices.below(10))).map { _ in
            "(\(pools.map { choices.chance(nullShare) ? "NULL" : choices.pick($0) }.joined(separator: ", ")))"
        }.joined(separator: ", ")
        let subject = "(\(fields.map { $0[0] }.joined(separator: ", ")))"
        guard fields.count == 1, choices.chance(50) else {
            return "\(subject) \(choices.pick(["IN", "NOT IN"])) (\(items))"
        }
        return "\(subject) \(choices.pick(["= ANY", "<> ALL"])) (ARRAY[\(items)])"
    }

    private mutating func clockComparison() -> String {
        let time = choices.pick(["ts", "tz"])
        let amount = choices.pick(["n", "f", "i"])
        let symbol = inequality()
        let length = interval()
        let now = "extract(epoch FROM now())"
        return choices.pick([
            "now() - \(time) \(symbol) \(length)", "\(time) + \(length) \(symbol) now()",
            "\(now) - extract(epoch FROM \(time)) \(symbol) \(amount)", "\(amount) - \(now) \(symbol) 0",
            "extract(epoch FROM \(time)) - \(now) \(symbol) \(amount)", "\(now) + \(amount) \(symbol) 1711848600",
            "\(now) * 1000 \(symbol) n", "day::date \(symbol) now()::date",
        ])
    }

    // MARK: constants

    private mutating func inequality() -> String { choices.pick(["<", "<=", ">", ">="]) }

    private mutating func number() -> String {
        choices.pick([
            "0", "0", "1", "-1", "0.01", "1.5", "'NaN'::numeric", "'Infinity'::numeric", "'-Infinity'::numeric",
        ])
    }

    private mutating func interval() -> String {
        "INTERVAL '\(choices.pick(["0", "1 hour", "-1 hour", "2 hours", "1 day", "-1 day", "1 month", "-1 month"]))'"
    }
}
