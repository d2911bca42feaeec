// Seeded properties at the borders to other systems: whatever comes from there gives a value or an error.
// Catches: arithmetic, conversions and indexes that end the process.
import Actors
import Connectors
import Dataflow
import Foundation
import Log
import Reading
import Testing

@Suite struct BorderTests {
    private static let registry = ConnectorRegistry.shared
    private static let extremes = [
        "0", "1", "-1", "1024", "1000000000", "9223372036854775807", "-9223372036854775808", "9223372036854775808",
        "9223372036854000000", "1e-300", "1e308", "nan", "inf", "infinity", "-infinity", "", "294247-01-01",
        "4714-11-24 BC",
        "2147483647 days", "9223372036854775807 microseconds",
    ]
    private static let seeds: [[UInt8]] = [
        #"{"id":1,"v":"a"}"#, "id,v\n1,\"a\\\"b\"\nTotal,3", #"[{"id":1},{"id":2,"_deleted":true}]"#,
        "\0\0\0\0\u{7}{\"id\":1}",
        #"{"schema":{"fields":[{"field":"after","fields":[{"field":"v","type":"bytes"}]}]},"payload":{"op":"c","after":{"id":1,"v":"AA=="}}}"#,
        #"{"op":"d","before":{"id":1}}"#, "sep=;\r1;\"x", "", "\u{FEFF}",
    ].map { Array($0.utf8) }

    private static func damaged(_ bytes: [UInt8], _ random: inout SeededRandom) -> [UInt8] {
        var bytes = bytes
        for _ in 0..<random.pick([0, 1, 1, 4]) {
            let place = Int.random(in: 0...bytes.count, using: &random)
            let end = random.pick([place, min(place + 1, bytes.count), bytes.count])
            bytes[place..<end] = random.pick([[], [0], [0xFF], [0x22], [0x5C], [0x0A], [0x7B], [0x2C], [0xFF, 0xFE]])
        }
        return bytes
    }

    private static func table(_ format: any RecordFormat, _ random: inout SeededRandom) -> TableSchema {
        let description = format.description
        var options = description.name == description.logForm.rawValue ? [:] : ["format": description.name]
        if description.logForm == .csv { options["escape"] = random.pick(["\\", nil]) }
        let columns = [
            ColumnSchema(name: "id", type: .text),
            ColumnSchema(name: "v", type: random.pick([.text, .bytea, .numeric])),
        ]
        return TableSchema(
            name: "t", topic: "t", columns: columns, primaryKey: random.pick([[], [0], [0, 1]]),
            format: description.logForm,
            connector: "file", options: options, rules: random.pick([ReadingRules.lenient, ReadingRules.newest]))
    }

    @Test func everyKafkaRecordBecomesOneRowOrOneDeadLetter() {
        var random = SeededRandom(seed: 1)
        for _ in 0..<400 {
            let format = random.pick(Self.registry.formats.all)
            var table = Self.table(format, &random)
            for (part, type) in [
                ("key", DataType.text), ("headers", .jsonb), ("offset", .bigint), ("time", .timestamp),
            ]
            where random.pick([true, false]) {
                table.columns.append(ColumnSchema(name: part, type: type))
                table.options[part + "_column"] = part
            }
            var found = KafkaRecords()
            let start = random.pick([0, KafkaOffset.range.upperBound - 100])
            for number in Int64(0)..<8 {
                let parts = (0..<3).map { _ in
                    random.pick([true, true, false]) ? Self.damaged(random.pick(Self.seeds), &random) : nil
                }
                found.records.append(key: parts[0], value: parts[1])
                found.offsets.append(start + 3 * number + random.pick([0, 2]))
                found.times.append(random.pick([-1, 0, 253_402_300_799_999_000]))
                found.headers.append([KafkaHeader(name: random.pick(["", "\"", "a"]), value: parts[2])])
            }
            let batches = KafkaMessages(table, format).batches(found, partition: 0, from: start, to: start + 50)
            #expect(
                batches.map { ReadRecords($0.records, table).lines.count }.reduce(0, +) == 8 && batches.last?.end == 50)
        }
    }

    @Test func aBinaryHeaderAndARegistrysPrefixCostNoRecord() {
        let table = TableSchema(
            name: "t", topic: "t",
            columns: [ColumnSchema(name: "id", type: .integer), ColumnSchema(name: "h", type: .jsonb)],
            format: .json, connector: "kafka", options: ["headers_column": "h"], rules: ReadingRules.newest)
        var found = KafkaRecords()
        for value in [Array("\0\0\0\0\u{7}{\"id\":1}".utf8), [0, 0, 0, 1, 2, 6, 8]] {
            found.records.append(value: value)
        }
        (found.offsets, found.times) = ([0, 1], [0, 0])
        found.headers = [
            [.init(name: "a", value: [0x61]), .init(name: "b", value: [0, 1]), .init(name: "c", value: [0xFF])], [],
        ]
        let lines = ReadRecords(KafkaMessages(table, JSONRecordFormat()).records(found, partition: 0), table).lines
        #expect(lines.first == #"1|{"a": "a", "b": "\\x0001", "c": "\\xff"}"#)
        #expect(
            lines.last?.hasPrefix("refused: the record has the prefix of a schema registry, with schema 258") == true)
    }

    @Test func everyFileIsReadOrRefused() throws {
        let path = FileManager.default.temporaryDirectory.path + "/dataprism-\(UUID().uuidString)"
        defer { #expect(throws: Never.self) { try FileManager.default.removeItem(atPath: path) } }
        let packed = [
            PackedFiles.gzip, PackedFiles.gzip + [0, 0], PackedFiles.zstd, PackedFiles.skipped + PackedFiles.zstd,
        ]
        var random = SeededRandom(seed: 2)
        var (read, refused) = (0, 0)
        for _ in 0..<400 {
            let bytes = Self.damaged(random.pick(Self.seeds + packed), &random)
            try Data(bytes).write(to: URL(filePath: path))
            let time = random.pick([Int.min, -1, Int.max])
            utimensat(AT_FDCWD, path, [timespec(tv_sec: time, tv_nsec: 0), timespec(tv_sec: time, tv_nsec: 0)], 0)
            // The seeds are texts, which binary formats refuse at the first byte.
            let format = random.pick(Self.registry.formats.all.filter(\.description.isText))
            var table = Self.table(format, &random)
            table.options.merge(["path": path, "follow": random.pick(["true", "false"])]) { $1 }
            table.options["encoding"] = random.pick([nil, "utf-16", "latin1"])
            let set = try FileSet(
                TableFiles(table, format: format), FileOptions(table), partitionCount: 1, recorded: nil)
            do throws(ConnectorError) {
                for (_, records) in try set.next().records + set.next().records {
                    #expect(ReadRecords(records, table).lines.count == records.count)
                }
                _ = try FileSniffer.describe(path)
                read += 1
            } catch {
                #expect(error.message.contains(path))
                refused += 1
            }
        }
        #expect(read > 100 && refused > 20)
    }

    @Test func aGeneratorWithAnyOptionsIsRefusedOrMakesRows() {
        var random = SeededRandom(seed: 3)
        var made = 0
        for _ in 0..<3000 {
            var options = [
                "storage": "virtual", "count": random.pick(["5", "9223372036854775807"]), "entity": "auction",
            ]
            for _ in 0..<2 {
                options[random.pick(["rate", "seed", "event_rate", "base_time", "partitions"])] = random.pick(
                    Self.extremes)
            }
            let table = TableSchema(
                name: "t", topic: "t", columns: [], format: .native, connector: "generator", options: options)
            do throws(OptionError) {
                guard let topic = try Self.registry.plan(of: table).origin.computed else { continue }
                let last = topic.partitionCount - 1
                let end = topic.end(of: last, after: random.pick([.min, 0, 1_000_000, .max]))
                #expect((0...1 << 50).contains(end) && end <= topic.lastEnd(of: last) ?? -1)
                #expect(topic.age(of: end, in: last) >= 0)
                var text: [UInt8] = []
                for rows in topic.generator().rows(in: 0, from: 0, count: 50, for: [table]).compactMap({ $0 }) {
                    JSONFormat.appendRow(rows.columns.map { _ in "" }, rows.columns, row: 0, to: &text)
                }
                made += 1
            } catch {
                #expect(options[error.option] != nil)
            }
        }
        #expect(made > 100)
    }

    @Test func everyOptionJudgesEveryValue() {
        let options = Self.registry.descriptions.flatMap { ($0.source?.allOptions ?? []) + ($0.sink?.options ?? []) }
        for option in options {
            for value in Self.extremes where option.type.refusal(of: value) == nil {
                guard case .interval = option.type else { continue }
                #expect((0..<1 << 60).contains(OptionType.microseconds(value) ?? -1), "\(option.name) = \(value)")
            }
        }
    }

    @Test func aServerIsObeyedForAnHourAtMost() {
        func wait(_ header: String) -> Duration? { PostAnswer(status: 429, retryAfter: header).retryAfter }
        #expect(wait("30") == .seconds(30) && wait("soon") == nil && wait("-5") == nil)
        #expect(wait(String(repeating: "9", count: 400)) == .seconds(3600))
        #expect(
            wait("Sun, 06 Nov 1994 08:49:37 GMT") == .zero && wait("Fri, 31 Dec 9999 23:59:59 GMT") == .seconds(3600))
        var random = SeededRandom(seed: 5)
        for _ in 0..<500 {
            let numbers = (0..<5).map { _ in random.pick(["-32768", "32767", "0", "12", "99999999999"]) }
            let date = "Sun, \(numbers[0]) Nov \(numbers[1]) \(numbers[2]):\(numbers[3]):\(numbers[4]) GMT"
            #expect(
                (Duration.zero ... .seconds(3600)).contains(wait(random.pick(Self.extremes + [date, date])) ?? .zero))
        }
    }
}

/// Each holds `{"id":7}` and a line end.
enum PackedFiles {
    static let gzip = Array(Data(base64Encoded: "H4sIAAAAAAACA6tWykxRsjKv5QIA5hEQ3QkAAAA=") ?? Data())
    static let zstd: [UInt8] = [0x28, 0xB5, 0x2F, 0xFD, 0x20, 9, 9 << 3 | 1, 0, 0] + "{\"id\":7}\n".utf8
    /// A frame of Zstandard to skip.
    static let skipped: [UInt8] = [0x50, 0x2A, 0x4D, 0x18, 2, 0, 0, 0, 1, 2]
}
