// Followed files that are rotated in the usual ways, packed and cut off: each record comes once.
import Connectors
import Dataflow
import Foundation
import Glibc
import Log
import Reading
import Testing

import Actors

@Suite struct FileSetTests {
    private final class Folder {
        let path = FileManager.default.temporaryDirectory.path + "/dataprism-\(UUID().uuidString)"

        init() throws { try FileManager.default.createDirectory(atPath: path, withIntermediateDirectories: true) }

        deinit { do { try FileManager.default.removeItem(atPath: path) } catch { Issue.record("\(error)") } }

        func write(_ text: String, to name: String) throws { try write(Data(text.utf8), to: name) }
        func write(_ data: Data, to name: String) throws { try data.write(to: URL(fileURLWithPath: path + "/" + name)) }

        func append(_ text: String, to name: String) throws {
            let file = try #require(FileHandle(forWritingAtPath: path + "/" + name))
            try file.seekToEnd()
            try file.write(contentsOf: Data(text.utf8))
            try file.close()
        }

        func move(_ name: String, to other: String) { #expect(rename(path + "/" + name, path + "/" + other) == 0) }

        func set(
            _ pattern: String, follow: Bool = true, recorded: [UInt8]? = nil, rules: ReadingRules = .newest,
            key: [Int] = []
        ) throws -> FileSet {
            let schema = TableSchema(
                name: "t", topic: "t", columns: [ColumnSchema(name: "id", type: .integer)], primaryKey: key,
                format: pattern.contains(".csv") ? .csv : .json,
                connector: "file", options: ["path": path + "/" + pattern, "follow": follow ? "true" : "false"],
                rules: rules)
            return try FileSet(
                TableFiles(schema, format: schema.logForm), try FileOptions(schema), partitionCount: 1,
                recorded: recorded)
        }
    }

    /// The records of all looks until one gives none, and the last position.
    private static func rest(of set: FileSet) throws -> (records: [String], position: [UInt8]?) {
        var (records, position): ([String], [UInt8]?) = ([], nil)
        while true {
            let step = try set.next()
            guard !step.records.isEmpty else { return (records, position) }
            position = step.position
            for (_, set) in step.records {
                records += set.records.map { String(decoding: $0.value ?? [], as: UTF8.self) }
            }
        }
    }

    private static func lines(_ numbers: Int...) -> String { numbers.map { "{\"id\":\($0)}\n" }.joined() }
    private static func records(_ numbers: Int...) -> [String] { numbers.map { "{\"id\":\($0)}" } }

    @Test(arguments: ["a.log", "a.log*"]) func aRenamedFileIsReadToItsEnd(_ pattern: String) throws {
        let folder = try Folder()
        try folder.write(Self.lines(1, 2), to: "a.log")
        let set = try folder.set(pattern)
        #expect(try Self.rest(of: set).records == Self.records(1, 2))
        folder.move("a.log", to: "a.log.1")
        // Its writer has not noticed yet.
        try folder.append(Self.lines(3), to: "a.log.1")
        try folder.write(Self.lines(4), to: "a.log")
        #expect(try Self.rest(of: set).records.sorted() == Self.records(3, 4))
        try folder.append(Self.lines(5), to: "a.log")
        #expect(try Self.rest(of: set).records == Self.records(5))
    }

    @Test(arguments: ["a.log", "a.log*"]) func aCopiedAndTruncatedFileIsReadAnew(_ pattern: String) throws {
        let folder = try Folder()
        try folder.write(Self.lines(1, 2), to: "a.log")
        let set = try folder.set(pattern)
        #expect(try Self.rest(of: set).records == Self.records(1, 2))
        try folder.write(Self.lines(1, 2), to: "a.log.1")
        #expect(truncate(folder.path + "/a.log", 0) == 0)
        #expect(try Self.rest(of: set).records.isEmpty)
        try folder.append(Self.lines(3), to: "a.log")
        #expect(try Self.rest(of: set).records == Self.records(3))
    }

    @Test func aRestartGoesOnInAFileThatWasRenamedMeanwhile() throws {
        let folder = try Folder()
        try folder.write(Self.lines(1, 2), to: "a.log")
        let first = try Self.rest(of: try folder.set("a.log"))
        try folder.append(Self.lines(3), to: "a.log")
        folder.move("a.log", to: "a.log.1")
        try folder.write(Self.lines(4), to: "a.log")
        let second = try folder.set("a.log", recorded: first.position)
        #expect(try Self.rest(of: second).records.sorted() == Self.records(3, 4))
    }

    @Test func positionsOfEarlierReleasesAreReadAndKeptForTablesByTheFirstRules() throws {
        let folder = try Folder()
        try folder.write(Self.lines(1, 2), to: "a.log")
        let first = try Self.rest(of: try folder.set("a.log", rules: ReadingRules.first))
        let text = String(decoding: try #require(first.position), as: UTF8.self)
        #expect(text.split(separator: " ").count == 5 && text.hasPrefix("0 18 2 "))
        try folder.append(Self.lines(3), to: "a.log")
        let second = try folder.set("a.log", recorded: first.position, rules: ReadingRules.first)
        #expect(try Self.rest(of: second).records == Self.records(3))
    }

    @Test func packedFilesAreKnownByTheirFirstBytes() throws {
        let folder = try Folder()
        // gzip of {"id":7} and a line end.
        let packed = try #require(Data(base64Encoded: "H4sIAAAAAAACA6tWykxRsjKv5QIA5hEQ3QkAAAA="))
        try folder.write(packed, to: "a.json")
        #expect(try Self.rest(of: try folder.set("a.json", follow: false)).records == Self.records(7))
        try folder.write(packed.dropLast(9), to: "b.json")
        #expect(throws: ConnectorError.self) { try Self.rest(of: try folder.set("b.json", follow: false)) }
    }

    @Test func framesToSkipAndZerosAtTheEndAreNoRecords() throws {
        let folder = try Folder()
        let (gzip, zstd) = (PackedFiles.gzip, PackedFiles.skipped + PackedFiles.zstd)
        for bytes in [gzip + gzip + Array(repeating: 0, count: 300_000), zstd + zstd] {
            try folder.write(Data(bytes), to: "a")
            #expect(try Self.rest(of: try folder.set("a", follow: false)).records == Self.records(7, 7))
        }
    }

    @Test(arguments: [[9, 2, 3], [1, 9, 3], [1, 2, 9, 4], [3, 2, 1, 4]], [true, false])
    func aFileThatWasEditedStopsItsSource(edited: [Int], isRestarted: Bool) throws {
        let folder = try Folder()
        try folder.write(Self.lines(1, 2, 3), to: "a.log")
        let (plain, keyed) = (try folder.set("a.log"), try folder.set("a.log", key: [0]))
        let position = try Self.rest(of: plain).position
        #expect(try Self.rest(of: keyed).records.count == 3)
        try folder.write(edited.map { Self.lines($0) }.joined(), to: "new")
        folder.move("new", to: "a.log")
        let set = isRestarted ? try folder.set("a.log", recorded: position) : plain
        let error = #expect(throws: ConnectorError.self) { try Self.rest(of: set) }
        #expect(error?.isFinal == true && error?.message.contains("a.log\" was edited") == true)
        #expect(try Self.rest(of: keyed).records.count == edited.count)
    }

    @Test func aRotatedFileMayBeginLikeTheOneBefore() throws {
        let folder = try Folder()
        try folder.write(Self.lines(1, 2, 3), to: "a.log")
        let set = try folder.set("a.log")
        #expect(try Self.rest(of: set).records.count == 3)
        try folder.write(Self.lines(1, 4, 5), to: "new")
        folder.move("new", to: "a.log")
        #expect(try Self.rest(of: set).records == Self.records(1, 4, 5))
    }

    @Test func aRotatedFileMayHaveTheLinesThatRepeat() throws {
        let before = [1, 2, 1, 2, 2, 2]
        let folder = try Folder()
        try folder.write(before.map { Self.lines($0) }.joined(), to: "a.log")
        let set = try folder.set("a.log")
        #expect(try Self.rest(of: set).records.count == before.count)
        try folder.write((before.reversed() + before).map { Self.lines($0) }.joined() + Self.lines(9), to: "new")
        folder.move("new", to: "a.log")
        #expect(try Self.rest(of: set).records.count == 2 * before.count + 1)
    }

    @Test func aFileWhoseNameIsNoTextIsNamed() throws {
        let folder = try Folder()
        try folder.write(Self.lines(1), to: "a.log")
        let name = Array((folder.path + "/").utf8CString.dropLast()) + [CChar(truncatingIfNeeded: 0xFF), 0]
        #expect(link(folder.path + "/a.log", name) == 0)
        defer { unlink(name) }
        #expect(try folder.set("*").next().notes.contains { $0.contains("its name is not UTF-8") })
    }

    @Test func aFileThatIsMissingIsNamed() throws {
        let set = try Folder().set("none.json", follow: false)
        let error = #expect(throws: ConnectorError.self) { try set.next() }
        #expect(error?.isMissing == true && error?.message.contains("none.json") == true)
    }

    @Test(arguments: ["a.csv", "a.csv*"]) func aHeaderStillCountsAfterARotation(_ pattern: String) throws {
        let folder = try Folder()
        try folder.write("size,id\n50,1\n", to: "a.csv")
        let set = try folder.set(pattern)
        #expect(try Self.rest(of: set).records == ["1"])
        try folder.write("size,id\n50,1\n", to: "a.csv.1")
        #expect(truncate(folder.path + "/a.csv", 0) == 0)
        #expect(try Self.rest(of: set).records.isEmpty)
        try folder.append("60,2\n", to: "a.csv")
        #expect(try Self.rest(of: set).records == ["2"])
    }

    @Test func aLineThatWaitsForItsEndIsNotedOnce() throws {
        let folder = try Folder()
        try folder.write(Self.lines(1) + "{\"id\":2}", to: "a.log")
        let set = try folder.set("a.log")
        #expect(try (0..<120).flatMap { _ in try set.next().notes }.count == 1)
    }

    @Test func aFileThatWasReadIsClosed() throws {
        let folder = try Folder()
        try folder.write(Self.lines(1), to: "a.log")
        let set = try folder.set("a.log", follow: false)
        #expect(try Self.rest(of: set).records == Self.records(1))
        let open = try FileManager.default.contentsOfDirectory(atPath: "/proc/self/fd").map {
            URL(fileURLWithPath: "/proc/self/fd/" + $0).resolvingSymlinksInPath().path
        }
        #expect(!open.contains(folder.path + "/a.log"))
        #expect(try set.next().records.isEmpty)
    }

    @Test func filesOfATableWithAKeyAreReadInTheOrderOfTheirNames() throws {
        let folder = try Folder()
        try folder.write(Self.lines(2), to: "day2.log")
        try folder.write(String(repeating: Self.lines(1), count: 50_001), to: "day1.log")
        let records = try Self.rest(of: try folder.set("day*", follow: false, key: [0])).records
        #expect(records.count == 50_002 && records.last == Self.records(2).last)
    }
}
