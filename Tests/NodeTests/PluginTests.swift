// A format, a source and a virtual source that only this file knows. docs/internals.md names them as examples.
// Catches: a transport that knows formats by name, and a part of the node that knows connectors by name.
import Actors
import Connectors
import Coordination
import Dataflow
import Foundation
import Log
import Reading
import Testing

/// Lines such as `id=1 name=ada`. A removed row has `gone=1`.
private struct PairsFormat: RecordFormat {
    let description = FormatDescription(
        name: "pairs", help: "Pairs of names and values.", endings: [".pairs"],
        output: .init(mediaType: "text/plain", ending: ".pairs"))

    func reader(_ input: FormatInput) -> any RecordReader { Reader() }
    func writer(_ output: FormatOutput) -> (any RowWriter)? { Writer(output) }

    private final class Reader: RecordReader {
        func read(
            _ record: UnsafeRawBufferPointer, key: UnsafeRawBufferPointer?, into builder: inout RecordBuilder
        ) -> RecordBuilder.Outcome {
            builder.beginRow()
            for pair in record.split(separator: UInt8(ascii: " ")) {
                guard let mark = pair.firstIndex(of: UInt8(ascii: "=")) else {
                    return builder.addRefusal(record, because: "a pair has no =")
                }
                builder.addField(.init(rebasing: pair[..<mark]), .init(rebasing: pair[(mark + 1)...]))
            }
            return builder.endRow(isDeleted: record.starts(with: "gone=1".utf8))
        }
    }

    private final class Writer: RowWriter {
        private let names: [String]

        init(_ output: FormatOutput) { names = output.columns.map(\.name) }

        func append(_ columns: [Column], row: Int, isRemoved: Bool, to bytes: inout [UInt8]) {
            bytes += (isRemoved ? "gone=1" : "gone=0").utf8
            for (name, column) in zip(names, columns) where !column.isNull(row) {
                bytes += " \(name)=".utf8
                TextFormat.append(column, row: row, to: &bytes)
            }
        }
    }
}

/// Its messages are in its option, between semicolons. It can copy them, or read them in place.
private struct ListConnector: ConnectorKind {
    let description = ConnectorDescription(
        name: "list",
        source: .init(
            help: "Reads a list.",
            options: [ConnectorOption("items", .text, "The messages.", example: "items = 'a;b'")],
            storages: [.stored, .virtual]))

    func source(_ table: TableSchema, _ context: SourceContext) throws(OptionError) -> any ConnectorSource {
        List(table, try context.options.required("items"), context.format)
    }

    func virtualTopic(_ table: TableSchema, format: any RecordFormat, partitions: [String]) -> any VirtualTopic {
        List(table, table.options["items"] ?? "", format)
    }

    private struct List: ConnectorSource, ExternalTopic, TopicWatcher, TopicReader {
        let table: TableSchema
        let records: RecordSet

        init(_ table: TableSchema, _ items: String, _ format: any RecordFormat) {
            self.table = table
            records = RecordSet(reading: items.split(separator: ";").map { Array($0.utf8) }, as: format, for: table)
        }

        func run(_ writer: ConnectorWriter) async throws(ConnectorError) {
            if await writer.position == nil { try await writer.append(records, of: table, position: [1]) }
        }

        var isBounded: Bool { true }
        func findPartitions() -> [String] { ["all"] }
        func watcher(name: String, created: Int64) -> any TopicWatcher { self }
        func reader(name: String) -> any TopicReader { self }
        func look(covered: [Int64]) -> TopicPoll { TopicPoll(ends: [Int64(records.count)]) }
        func close() {}

        func read(partition: Int, from offset: Int64, bytesMax: Int, dataflow: DataflowID) -> [RecordBatch] {
            [RecordBatch(firstOffset: 0, appendTime: 0, records: records)]
        }
    }
}

/// Each item of its list is a split.
private struct SplitsConnector: ConnectorKind, SplitSource {
    let description = ConnectorDescription(
        name: "splits",
        source: .init(
            help: "Reads a list in several tasks.",
            options: [ConnectorOption("items", .text, "The messages.", example: "items = 'a;b'"), .tasks()]))

    func source(for tables: [FedTable]) -> any SplitSource { self }

    func run(_ task: SourceTask) async throws(ConnectorError) {
        let (table, read) = (task.tables[0], try await task.positions())
        for (number, item) in (table.context.options.text("items") ?? "").split(separator: ";").enumerated()
        where task.owns(number) && read["\(number)"] == nil {
            var batch = TaskBatch()
            batch.add(RecordSet(reading: [Array(item.utf8)], as: table.context.format, for: table.schema), to: table)
            batch.set("\(number)", to: [])
            try await task.submit(batch)
        }
    }
}

@Suite struct PluginTests {
    private static var connectors: ConnectorRegistry {
        let standard = ConnectorRegistry.standard()
        return ConnectorRegistry(
            standard.kinds + [ListConnector(), SplitsConnector()], formats: standard.formats.all + [PairsFormat()])
    }

    private static let columns = "(id int PRIMARY KEY, name text)"
    private static let lines = ["id=1 name=ada", "id=2 name=bob", "gone=1 id=1", "id=3", "broken"]
    private static let rows = "{\"id\":2,\"name\":\"bob\"}\n{\"id\":3,\"name\":null}\n"

    private static func create(_ statement: String, _ node: TestNode) async throws {
        let answer = try await node.sql(statement)
        try #require(answer.status == 200, "\(answer.body)")
    }

    @Test func theTasksOfANewSourceShareItsSplits() async throws {
        try await TestNode.with(connectors: Self.connectors) { node in
            let options = "connector = 'splits', format = 'pairs', tasks = 2, items = 'id=1;id=2;id=3'"
            try await Self.create("CREATE TABLE t (id int) WITH (\(options))", node)
            #expect(try await node.runtime.waitUntilDrained())
            #expect(try await node.sql("SELECT sum(id) AS n FROM t").body == "{\"n\":6}\n")
            #expect(await node.runtime.status().connectors["t"]?.tasks?.map(\.records) == [2, 1])
        }
    }

    @Test func aNewFormatAndANewSourceWorkWithAllThatIsThere() async throws {
        try await TestNode.with(connectors: Self.connectors) { node in
            let (path, out) = (node.directory + "/in.pairs", node.directory + "/out")
            try Data(Self.lines.joined(separator: "\n").utf8).write(to: URL(filePath: path))
            try FileManager.default.createDirectory(atPath: out, withIntermediateDirectories: false)
            let list = "connector = 'list', format = 'pairs', items = '\(Self.lines.joined(separator: ";"))'"
            let tables = [
                "pushed": "format = 'pairs'", "copied": "connector = 'file', path = '\(path)'",
                "in_place": "connector = 'file', path = '\(path)', storage = 'virtual'",
                "listed": list, "listed_in_place": list + ", storage = 'virtual'",
            ]
            for (name, options) in tables {
                try await Self.create("CREATE TABLE \(name) \(Self.columns) WITH (\(options))", node)
            }
            try await Self.create(
                "CREATE SINK s FROM pushed WITH (connector = 'file', path = '\(out)', format = 'pairs', interval = '0 s')",
                node)
            let answer = try await node.push("pushed", Self.lines.joined(separator: "\n"))
            #expect(answer.json["accepted"] as? Int == 4)
            #expect(try await node.runtime.waitUntilDrained())
            for name in tables.keys {
                #expect(try await node.sql("SELECT * FROM \(name) ORDER BY id").body == Self.rows, "\(name)")
                #expect(
                    try await node.sql("SELECT message FROM \"\(name).dead\"").body.contains("a pair has no ="),
                    "\(name)")
            }
            try await Self.create(
                "CREATE TABLE back \(Self.columns) WITH (connector = 'file', path = '\(out)/*.pairs')", node)
            #expect(try await node.runtime.waitUntilDrained())
            #expect(try await node.sql("SELECT * FROM back ORDER BY id").body == Self.rows)
        }
    }

    @Test func aNewFormatWorksWithKafkaInBothDirections() throws {
        let columns = [ColumnSchema(name: "id", type: .integer), ColumnSchema(name: "at", type: .bigint)]
        let sink = SinkDefinition(
            name: "s", id: 1, connector: "kafka", options: ["brokers": "b", "topic": "t", "format": "pairs"],
            columns: [columns[0]], key: [0], isAppendOnly: false)
        #expect(Self.connectors.unknown(sink: "s", connector: "kafka", options: sink.options) == nil)
        #expect(ConnectorRegistry.shared.unknown(sink: "s", connector: "kafka", options: sink.options) != nil)
        let batch = SinkBatch(
            record: SinkRecord(writer: 0, from: nil, to: SinkPoint(epoch: 1, frontier: "f1", clock: nil)),
            changes: [Delta(columns: [Column.repeating(.integer(7), type: .integer, count: 1)], count: 1)])
        var found = KafkaRecords()
        SinkText(batch, of: sink, PairsFormat(), slices: 1, isMessages: true).rows(ofSlice: 0).forEach {
            key, value, _ in
            found.records.append(key: key, value: value)
            found.records.append(key: key, value: nil)
        }
        (found.offsets, found.times) = ([40, 41], [0, 0])
        let table = TableSchema(
            name: "t", topic: "t", columns: columns, primaryKey: [0], format: .json, connector: "kafka",
            options: ["brokers": "b", "format": "pairs", "offset_column": "at"], rules: ReadingRules.newest)
        #expect(throws: OptionError.self) { try ConnectorRegistry.shared.plan(of: table) }
        let records = KafkaMessages(table, Self.connectors.formats.format(of: table)).records(found, partition: 0)
        #expect(String(decoding: records.bytes, as: UTF8.self) == #"{"at":"40","gone":"0","id":"7"}{"id":7}"#)
        #expect(records.lengths[1].value == -1)
    }

    @Test func aSinkSaysWhatAReaderWillNotGetBack() async throws {
        try await TestNode.with { node in
            try await Self.create("CREATE MATERIALIZED VIEW marked AS SELECT key, v > 1 AS _deleted FROM docs", node)
            for (view, notice) in [("marked", nil), ("names", "may be NULL"), ("all_docs", nil)] {
                let options = "connector = 'file', path = '\(node.directory)'"
                let answer = try await node.sql("CREATE SINK \(view)_out FROM \(view) WITH (\(options))")
                #expect(
                    answer.status == 200 && answer.body.contains(notice ?? "notice") == (notice != nil),
                    "\(answer.body)")
            }
        }
    }
}
