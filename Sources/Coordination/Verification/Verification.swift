internal import Dataflow
package import Log

/// The result of `VERIFY`, which looks for wrong rows: whether the rows that queries get from a view equal rows that
/// were computed anew from the log, and if not, which keys differ. It also holds the result of comparing a source or a
/// sink with the table in the other system.
package struct Verification: Sendable, Hashable, Codable {
    package enum Result: String, Sendable, Codable {
        case running, equal, differs
        /// Nothing was compared. The note says why.
        case unchecked
    }

    /// A key whose rows differ between the two sides.
    package struct Difference: Sendable, Hashable, Codable {
        /// The key as text, such as `id = 7`. It has all columns if the view has no key.
        package var key: String
        /// The served row as text, or nil if there is no such row.
        package var served: String?
        package var computed: String?
    }

    package var view: String
    package var result: Result = .running
    /// The last epoch that was compared.
    package var epoch: Epoch?
    /// How many vnodes were compared, and how many rows these serve.
    package var vnodes: Int = 0
    package var rows: Int64 = 0
    /// How many rows are only on one side. ``differences`` has the first of them.
    package var differingRows: Int64 = 0
    package var differences: [Difference] = []
    /// The snapshot that the rows were computed from, because records were deleted. nil for the log alone.
    package var snapshot: Epoch?
    package var note: String?
    /// How far the replay has read the records. This is nil unless the verification is running.
    package var progress: Progress?
    /// When this result last changed, in microseconds since 1970.
    package var time: Int64 = WallClock.microseconds

    static let differencesMax: Int = 100
    /// How much of a row is shown.
    private static let textMax: Int = 1_000

    init(view: String) { self.view = view }

    /// Adds differing rows. A positive weight marks a row that is only served, and a negative weight one that was only
    /// computed.
    mutating func add(_ different: [Delta], columns names: [ColumnSchema], key: [Int]) {
        let shown: Range<Int> = names.indices
        let key: [Int] = key.isEmpty ? Array(shown) : key
        var places: [String: Int] = [:]
        for rows in different {
            for row in 0..<rows.count {
                let weight: Int64 = rows.weight(at: row)
                differingRows += abs(weight)
                func text(_ columns: some Sequence<Int>) -> String {
                    let pairs: [String] = columns.map { index in
                        let value: Datum = rows.columns[index].datum(at: row)
                        return "\(names[index].name) = \(value.isNull ? "NULL" : TextFormat.string(value))"
                    }
                    return String(pairs.joined(separator: ", ").prefix(Self.textMax))
                }
                // The search goes on after `differences` is full, because the other row of a listed key may come much
                // later.
                guard differingRows < 1 << 20 else { continue }
                let name: String = text(key)
                if places[name] == nil, differences.count < Self.differencesMax {
                    places[name] = differences.count
                    differences.append(Difference(key: name))
                }
                guard let place: Int = places[name] else { continue }
                let whole: String = text(shown) + (abs(weight) > 1 ? " (\(abs(weight)) times)" : "")
                if weight > 0 { differences[place].served = whole } else { differences[place].computed = whole }
            }
        }
        differences.sort { $0.key < $1.key }
    }
}
