import DataprismKit

struct Word {
    var placeID: Int32
    var text: String
    var isLong: Bool?
}

struct Squares: ReversibleAccumulator {
    var sum: Int = 0

    mutating func add(_ value: Int) { sum &+= value &* value }
    mutating func remove(_ value: Int) { sum &-= value &* value }

    func result() throws -> Int {
        guard sum != 169 else { throw PluginError("that is unlucky") }
        return sum
    }
}

/// It cannot take rows out, and its state has references.
struct Heaviest: Accumulator {
    var best: [String: Int] = [:]

    mutating func add(_ row: (name: String, weight: Int?)) {
        best[row.name] = max(best[row.name] ?? 0, row.weight ?? 0)
    }

    func result() -> String? { best.max { ($0.value, $0.key) < ($1.value, $1.key) }?.key }
}

/// Its result depends on the order of the rows.
struct Latest: Accumulator {
    var value: Int = 0

    mutating func add(_ value: Int) { self.value = value }
    func result() -> Int { value }
}

/// Returns its argument, and an array of it with a NULL.
func passing<Value: SQLValue>(_: Value.Type) -> [any PluginItem] {
    [
        ScalarFunction("same") { (value: Value?) in value },
        ScalarFunction("wrapped") { (value: Value) -> [Value?] in [value, nil] },
    ]
}

/// Functions of all kinds and types.
@_cdecl("dataprism_plugin")
public func plugin() -> UnsafeRawPointer {
    let types: [any SQLValue.Type] = [
        Bool.self, Int16.self, Int32.self, Int.self, Float.self, Double.self, ExactNumber.self, String.self,
        [UInt8].self, JSON.self, UniqueID.self, Timestamp.self, LocalTimestamp.self, Day.self, Duration.self,
    ]
    return Plugin("toolbox") {
        for type in types { for item in passing(type) { item } }
        ScalarFunction("backwards") { (words: [String?]) in Array(words.reversed()) }
        ScalarFunction("as_json") { (text: String) in JSON(text) }
        ScalarFunction("as_time") { (microseconds: Int) in Timestamp(microseconds: Int64(microseconds)) }
        ScalarFunction("answer") { 42 }
        ScalarFunction("quotient", help: "It traps at 0.") { (first: Int, second: Int) in first / second }
        ScalarFunction("greeting") { (name: String, title: String?) in
            guard !name.isEmpty else { throw PluginError("the name is empty") }
            return "Hello, \(title.map { $0 + " " } ?? "")\(name)"
        }
        ColumnFunction("root") { (values: Column<Double>) in values.map { $0.squareRoot() } }
        ScalarFunction("root_by_row") { (value: Double) in value.squareRoot() }
        ColumnFunction("halves") { (values: Column<Int>) in
            try values.map { value in
                guard value % 2 == 0 else { throw PluginError("\(value) is odd") }
                return value / 2
            }
        }
        TableFunction("words") { (line: String) in
            guard line != "bad" else { throw PluginError("a bad line") }
            return line.split(separator: " ").enumerated().map {
                Word(placeID: Int32($0), text: String($1), isLong: $1.count == 3 ? nil : $1.count > 3)
            }
        }
        TableFunction("countdown") { (start: Int?) in Array((1...(start ?? 2)).reversed()) }
        AggregateFunction("joined") { (words: [String], counts: [Int?]) in
            zip(words, counts).map { "\($0):\($1 ?? 0)" }.joined(separator: " ")
        }
        AggregateFunction("spread") { (values: [Int]) in (values.max() ?? 0) - (values.min() ?? 0) }
        AggregateFunction("squares", Squares.self)
        AggregateFunction("heaviest", Heaviest.self)
        AggregateFunction("latest", Latest.self)
    }.export()
}
