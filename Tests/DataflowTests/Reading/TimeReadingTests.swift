// Times as numbers, and what is ahead of its time.
import Reading
import Testing

import Dataflow

@Suite struct TimeReadingTests {
    private static func table(_ format: TableSchema.Format, _ options: [String: String] = [:]) -> TextTable {
        TextTable([ColumnSchema(name: "at", type: .timestamp)], format, options: options)
    }

    @Test(arguments: [
        ("1772000000", "2026-02-25 06:13:20"), ("1772000000123", "2026-02-25 06:13:20.123"),
        ("1772000000123456", "2026-02-25 06:13:20.123456"), ("1772000000123456789", "2026-02-25 06:13:20.123456"),
        ("1772000000.5", "2026-02-25 06:13:20.5"),
    ])
    func plausibleNumbersAreReadByWhatTheyCount(_ number: String, _ time: String) throws {
        #expect(try Self.table(.json).read("{\"at\":\(number)}") == .init(rows: [time]))
        #expect(try Self.table(.json).read("{\"at\":\"\(number)\"}") == .init(rows: [time]))
        #expect(try Self.table(.csv).read(number + "\n") == .init(rows: [time]))
    }

    @Test(arguments: [(TableSchema.Format.json, "{\"at\":9000}"), (.json, "{\"at\":\"9000\"}"), (.csv, "9000\n")])
    func anyOtherNumberCountsMillisecondsOnlyInOldTables(_ format: TableSchema.Format, _ text: String) throws {
        var table = Self.table(format)
        #expect(try table.read(text).refused.first?.contains("set the table's time_unit") == true)
        table.schema.rules = ReadingRules.signedZeros
        #expect(try table.read(text).rows == ["1970-01-01 00:00:09"])
    }

    @Test func anOptionNamesTheUnit() throws {
        #expect(try Self.table(.json, ["time_unit": "seconds"]).read("{\"at\":60000}").rows == ["1970-01-01 16:40:00"])
        #expect(try Self.table(.csv, ["time_unit": "seconds"]).read("60000\n").rows == ["1970-01-01 16:40:00"])
        // A spreadsheet's number is no time.
        let refused = try Self.table(.csv).read("46065.25\n").refused
        #expect(refused.first?.contains("a spreadsheet's number for 2026-02-12") == true)
    }

    @Test(arguments: [
        ("9-Apr-2026", "2026-04-09"), ("09 APRIL 2026", "2026-04-09"), ("Apr 9, 2026", "2026-04-09"),
        ("9-Apr-26", "2026-04-09"), ("4/19/26", "2026-04-19"), ("9 Apr 2026 11:30 PM", "2026-04-09 23:30:00"),
        ("Thu, 09 Apr 2026 08:15:00 GMT", "2026-04-09 08:15:00"), ("09/Apr/2026:08:15:00 +0000", "2026-04-09 08:15:00"),
        ("20260409081500", "2026-04-09 08:15:00"), ("9. 4. 2026", "2026-04-09"),
        ("Apr 9, 2026, 1:05\u{202F}PM", "2026-04-09 13:05:00"),
    ])
    func monthsMayHaveNames(_ text: String, _ time: String) throws {
        let rows = [time.count > 10 ? time : time + " 00:00:00"]
        #expect(try Self.table(.json).read("{\"at\":\"\(text)\"}").rows == rows)
        #expect(try Self.table(.csv).read("at\n\"\(text)\"\n").rows == rows)
    }

    /// It may also begin with the year.
    @Test func aShortYearNeedsAnOption() throws {
        let refused = try Self.table(.csv).read("at\n09.04.26\n").refused
        #expect(refused.first?.contains("which part of 09.04.26 is the day") == true)
        let table = Self.table(.csv, ["date_order": "dmy"])
        #expect(try table.read("at\n09.04.26\n").rows == ["2026-04-09 00:00:00"])
    }

    /// An event half an hour ahead made those that were right late.
    @Test func anEventAheadRaisesTheHighestTimeToItsAppendTimeOnly() throws {
        var table = TextTable([ColumnSchema(name: "at", type: .timestamp, isNullable: false)], .json)
        table.schema.eventTime = TableSchema.EventTime(column: 0, lateness: 0, skew: 3_600_000_000)
        let append: Int64 = 1_772_000_000_000_000
        let text = Array(#"{"at":1772001800}{"at":1772000000}"#.utf8)
        let lengths: [Int32] = [-1, 17, -1, 17]
        func late(_ schema: TableSchema) -> Int {
            let decoder = SourceDecoder(schema: schema, partition: 0)
            return lengths.withUnsafeBytes { lengths in
                text.withUnsafeBytes { text in
                    guard let first = text.baseAddress, let second = lengths.baseAddress else { return -1 }
                    let records = RawRecords(
                        bytes: first, lengths: second, count: 2, firstOffset: 0, appendTime: append)
                    return decoder.decode(records).late
                }
            }
        }
        #expect(late(table.schema) == 0)
        table.schema.eventTime?.skew = nil
        #expect(late(table.schema) == 1)
    }

    /// Some exports add a tab, so that spreadsheets leave the value alone.
    @Test func aTabBesideADateDoesNotSwapDayAndMonth() throws {
        let table = Self.table(.csv, ["date_order": "dmy", "delimiter": ","])
        #expect(try table.read("\t09/04/2026\n10/04/2026\t\n").rows == ["2026-04-09 00:00:00", "2026-04-10 00:00:00"])
    }
}
