internal import Dataflow
package import Log
package import SQL
internal import Session

/// The result of `DIFF RELEASE`, with which a user sees how a change of the pipeline's SQL (a "release") alters the
/// data before switching to it. For each relation it has the counts and samples of rows that differ between the old and
/// the new version, and it says whether the user's `GATE` rules, which can block the release, hold. Values are given as
/// their texts. ``DifferenceTally``, below, collects these figures from the differing rows.
package struct ReleaseDiff: Sendable, Codable {
    package struct Relation: Sendable, Codable {
        package var name: String
        /// The columns that both versions have. Only these are compared.
        package var columns: [String] = []
        package var columnsAdded: [String] = []
        package var columnsDropped: [String] = []
        /// The columns whose types differ, each in a form such as `total: integer to bigint`.
        package var columnsRetyped: [String] = []
        /// The columns by which an old and a new row are paired. Empty if there are none.
        package var key: [String] = []
        package var rowsOld: Int64 = 0
        package var rowsNew: Int64 = 0
        /// The rows of `old EXCEPT ALL new`, and of `new EXCEPT ALL old`.
        package var onlyOld: Int64 = 0
        package var onlyNew: Int64 = 0
        /// How many of the differing rows form pairs with the same key, and in how many pairs each column differs.
        package var changed: Int64 = 0
        package var changedColumns: [String: Int64] = [:]
        package var samples: [Sample] = []
        package var slices: [Slice] = []
        /// Why the rows were not compared.
        package var notCompared: String?

        /// The number of differing rows, in which an old and a new row with the same key count once.
        package var differing: Int64 { onlyOld + onlyNew - changed }
    }

    /// A row that only one version has, or a pair.
    package struct Sample: Sendable, Codable {
        package var old: [String?]?
        package var new: [String?]?
        package var count: Int64
    }

    /// A condition that holds for many of the differences, and for few of all rows. Shares are from 0 to 1.
    package struct Slice: Sendable, Codable {
        package var condition: String
        package var shareOfDifferences: Double
        package var shareOfRows: Double
    }

    package struct Verdict: Sendable, Codable {
        package var rule: String
        package var holds: Bool
        package var finding: String
    }

    package var release: Int
    /// The epoch of the comparison, or nil if nothing was read.
    package var epoch: Epoch?
    package var relations: [Relation] = []
    package var rules: [Verdict] = []
    package var isBlocked: Bool = false
    /// The effects of the release's next switch or rollback, or nil if neither is possible.
    package var effects: [ReleaseEffect]?

    package static let standardSamples: Int = 10
    package static let samplesMax: Int = 100_000
}

/// Counts and samples the rows in which two versions of a relation differ. Rows with the same key must be added one
/// after the other.
struct DifferenceTally {
    private(set) var found: ReleaseDiff.Relation
    private let columns: [ColumnSchema]
    private let key: [Int]
    private let samplesMax: Int
    /// The last row, which may be half of a pair.
    private var held: (row: [Datum], weight: Int64)?
    private var spreads: [Spread]

    /// The values of one column.
    private struct Spread {
        /// How often each value occurs, or nil once there are too many values.
        var counts: [Datum: Int64]? = [:]
        var least: (place: Double, value: Datum)?
        var most: (place: Double, value: Datum)?
        var placed: Int64 = 0
    }

    private static let valuesMax: Int = 1_000

    /// The tally looks for slices in which the differences lie only if it keeps samples.
    init(_ found: ReleaseDiff.Relation, _ columns: [ColumnSchema], key: [Int], samples: Int) {
        (self.found, self.columns, self.key, samplesMax) = (found, columns, key, samples)
        spreads = samples > 0 ? columns.map { _ in Spread() } : []
    }

    /// Adds a differing row. `weight` is the row's count in the new version minus its count in the old one.
    mutating func add(_ row: [Datum], weight: Int64) {
        if weight < 0 { found.onlyOld -= weight } else { found.onlyNew += weight }
        for place in spreads.indices { note(row[place], abs(weight), in: place) }
        guard let other = held, !key.isEmpty, other.weight == -weight,
            key.allSatisfy({ other.row[$0].same(as: row[$0]) })
        else {
            finish()
            return held = (row, weight)
        }
        held = nil
        found.changed += abs(weight)
        for place in columns.indices where !other.row[place].same(as: row[place]) {
            found.changedColumns[columns[place].name, default: 0] += abs(weight)
        }
        sample(old: weight < 0 ? row : other.row, new: weight < 0 ? other.row : row, abs(weight))
    }

    /// Samples the last row as unpaired. Call this when no more rows with that row's key will come.
    mutating func finish() {
        guard let (row, weight) = held.take() else { return }
        sample(old: weight < 0 ? row : nil, new: weight < 0 ? nil : row, abs(weight))
    }

    private mutating func sample(old: [Datum]?, new: [Datum]?, _ count: Int64) {
        guard found.samples.count < samplesMax else { return }
        func texts(_ row: [Datum]) -> [String?] { row.map { $0.isNull ? nil : TextFormat.string($0) } }
        found.samples.append(ReleaseDiff.Sample(old: old.map(texts), new: new.map(texts), count: count))
    }

    private mutating func note(_ value: Datum, _ count: Int64, in place: Int) {
        spreads[place].counts?[value, default: 0] += count
        if spreads[place].counts?.count ?? 0 > Self.valuesMax { spreads[place].counts = nil }
        guard let number: Double = value.place else { return }
        spreads[place].placed += count
        if number < spreads[place].least?.place ?? .infinity { spreads[place].least = (number, value) }
        if number > spreads[place].most?.place ?? -.infinity { spreads[place].most = (number, value) }
    }

    /// Conditions that hold for at least half of the differences, and their shares. They leave out the columns that
    /// have changed, because those are the effect and not the cause.
    func candidates(name: (String) -> String, literal: (String) -> String) -> [(condition: String, share: Double)] {
        let total: Double = Double(max(found.onlyOld + found.onlyNew, 1))
        func text(_ value: Datum) -> String {
            switch value {
            case .smallint, .integer, .bigint: TextFormat.string(value)
            case .numeric where value.place != nil: TextFormat.string(value)
            default: literal(TextFormat.string(value))
            }
        }
        var all: [(condition: String, share: Double)] = []
        for (column, spread) in zip(columns, spreads) where found.changedColumns[column.name] == nil {
            let own: String = name(column.name)
            let common: [(key: Datum, value: Int64)] = Array(
                (spread.counts ?? [:]).sorted { ($0.value, text($1.key)) > ($1.value, text($0.key)) }.prefix(3))
            if let first = common.first, Double(first.value) >= total / 2, text(first.key).utf8.count <= 200 {
                all.append(
                    (first.key.isNull ? "\(own) IS NULL" : "\(own) = \(text(first.key))", Double(first.value) / total))
            }
            let share: Double = Double(common.reduce(0) { $0 + $1.value }) / total
            if common.count > 1, share >= 0.8, common.allSatisfy({ !$0.key.isNull && text($0.key).utf8.count <= 200 }) {
                all.append(("\(own) IN (\(common.map { text($0.key) }.joined(separator: ", ")))", share))
            }
            if let least = spread.least, let most = spread.most, least.place < most.place,
                Double(spread.placed) >= total / 2
            {
                all.append(
                    ("\(own) BETWEEN \(text(least.value)) AND \(text(most.value))", Double(spread.placed) / total))
            }
        }
        return all
    }
}

extension Datum {
    /// A finite number or a time as a `Double`, for comparing it with others of its type. It is nil for other values.
    fileprivate var place: Double? {
        switch self {
        case .date(let days): Double(days)
        case .time(let time), .timestamp(let time), .timestamptz(let time), .bigint(let time): Double(time)
        case .smallint, .integer, .numeric, .real, .double:
            Double(TextFormat.string(self)).flatMap { $0.isFinite ? $0 : nil }
        default: nil
        }
    }

    /// Compares two values as SQL does, so that 1.0 equals 1.00.
    fileprivate func same(as other: Datum) -> Bool {
        func text(_ value: Datum) -> String {
            var text: Substring = TextFormat.string(value)[...]
            guard case .numeric = value, text.contains(".") else { return String(text) }
            while text.last == "0" { text.removeLast() }
            return String(text.last == "." ? text.dropLast() : text)
        }
        return isNull || other.isNull ? isNull == other.isNull : text(self) == text(other)
    }
}
