// A record that ends the process would end it again after each start.
import Dataflow
import Testing

@Suite struct ExtremeValueTests {
    private static let values = [
        "1e944", "-1.5", "1.234,50", "2026-03-17T10:00:00.5+01:00", "17.3.2026", "3/17/26 1:05 PM", "Mar 17, 2026",
        "1700000000.5",
        "1 year 2 days 03:04:05.6", "P1Y2M3DT4.5S", "[1,2]", "[1,2)", "{1,2}", "[0:1]={1,2}", "\\x01", "1E+2",
        "20260317", "10:00:00",
    ]
    private static let numbers = [
        "0", "-1", "99", "2147483647", "2147483648", "9223372036854775807", "-9223372036854775808",
        "999999999999999999",
        "999999999", "1e944", "1e-944", "1e99999999999", "NaN", "-Infinity", "", String(repeating: "9", count: 38),
        String(repeating: "9", count: 45), String(repeating: "0", count: 45),
    ]

    /// Ordinary values of all types, with extreme numbers in the places of their own.
    @Test(arguments: DataType.scalars + [.array(of: .integer), .array(of: .timestamp), .array(of: .numeric)])
    func everyValueIsTakenOrRefused(_ type: DataType) throws {
        var rng = EngineRandom(seed: 3)
        let count = TestTier.size(150, 1500)
        let texts =
            (0..<count).map { _ in
                var text = ""
                var rest = Substring(rng.pick(Self.values))
                while let first = rest.first {
                    let run = rest.prefix { $0.isNumber == first.isNumber }
                    text += first.isNumber && rng.chance(35) ? rng.pick(Self.numbers) : String(run)
                    rest = rest.dropFirst(run.count)
                }
                return text
            } + Self.numbers
        let columns = [ColumnSchema(name: "id", type: .integer), ColumnSchema(name: "v", type: type)]
        for options in [[:], ["time_unit": "seconds"]] {
            let csv = try TextTable(columns, .csv, options: options).read(
                "id,v\n" + texts.map { "1,\"\($0)\"\n" }.joined())
            #expect(csv.rows.count + csv.refused.count == texts.count)
            let json = try TextTable(columns, .json, options: options).read(
                texts.map { "{\"v\":\"\($0)\"}\n{\"v\":\($0)}\n" }.joined())
            #expect(json.rows.count + json.refused.count == 2 * texts.count)
        }
    }
}
