// Files of snapshots: finds damage that is read as if it were state, and files that are cut, swapped or of another
// kind.
import Actors
import Dataflow
import Foundation
import Log
import Testing

@Suite struct SnapshotFileTests {
    private static let types: [DataType] = [.bigint, .text]
    private static let owner = SnapshotFile.Owner(run: "r", epoch: 7, worker: 1)

    private static func delta(_ numbers: Range<Int64>) -> Delta {
        let (keys, texts) = (ColumnBuilder(type: .bigint), ColumnBuilder(type: .text))
        for number in numbers {
            keys.append(number)
            texts.append("row \(number)")
        }
        return Delta(columns: [keys.finish(), texts.finish()], count: numbers.count)
    }

    private static func table(_ rows: Range<Int64>) -> ViewTable {
        let table = ViewTable(types: types, key: [0])
        table.apply(delta(rows), epoch: 1)
        return table
    }

    private static func withFolder(_ body: (String) throws -> Void) throws {
        let path = FileManager.default.temporaryDirectory.path + "/dataprism-\(UUID().uuidString)"
        try FileManager.default.createDirectory(atPath: path, withIntermediateDirectories: true)
        defer { unlink(path) }
        defer {
            for file in (try? FileManager.default.contentsOfDirectory(atPath: path)) ?? [] { unlink("\(path)/\(file)") }
        }
        try body(path)
    }

    private static func write(_ table: ViewTable, _ path: String) throws {
        let writer = try SnapshotFileWriter(path: path, owner: owner)
        var failure: SnapshotError?
        let snapshot = StateSnapshot([table.stateTable(name: "v", place: .columns([0]))], worker: 1) { block in
            do throws(SnapshotError) { try writer.add(block) } catch { failure = error }
        }
        while snapshot.advance() {}
        if let failure { throw failure }
        try writer.finish()
    }

    private static func read(_ path: String, worker: Int = 0, of count: Int = 1) throws -> ViewTable {
        let table = ViewTable(types: types, key: [0])
        let owners = (0..<VNode.count).map { Int32($0 * count / VNode.count) }
        let loader = StateLoader(
            [table.stateTable(name: "v", place: .columns([0]))], worker: worker, workerCount: count, owners: owners)
        loader.begin(former: 1, owners: owners.map { _ in 1 })
        try SnapshotFile(path: path).load(["v"], into: loader)
        return table
    }

    @Test func whatIsWrittenComesBack() throws {
        try Self.withFolder { folder in
            let path = "\(folder)/a"
            try Self.write(Self.table(0..<30_000), path)
            let file = try SnapshotFile(path: path)
            #expect(file.owner == Self.owner)
            #expect(try file.verify() == 30_000)
            let parts = try (0..<3).map { try Self.read(path, worker: $0, of: 3) }
            #expect(parts.map(\.rowCount).reduce(0, +) == 30_000 && parts.allSatisfy { $0.rowCount > 8_000 })
            // What was begun and not ended leaves nothing.
            do { _ = try SnapshotFileWriter(path: "\(folder)/b", owner: Self.owner) }
            #expect(try FileManager.default.contentsOfDirectory(atPath: folder) == ["a"])
        }
    }

    /// No frame is full, but together they exceed the writer's memory.
    @Test func framesThatAreWrittenEarlyKeepTheirRows() throws {
        try Self.withFolder { folder in
            let (writer, rows) = (try SnapshotFileWriter(path: "\(folder)/a", owner: Self.owner), Self.delta(0..<3000))
            for table in 0..<200 { try writer.add(StateBlock(table: "\(table)", kind: .rows, rows: rows)) }
            #expect(writer.size > 100_000)
            try writer.finish()
            #expect(try SnapshotFile(path: "\(folder)/a").verify() == 600_000)
        }
    }

    /// Each byte of a file that is otherwise right, and each length that it might be cut to.
    @Test func noDamageIsReadAsState() throws {
        try Self.withFolder { folder in
            let path = "\(folder)/a"
            try Self.write(Self.table(0..<20), path)
            let whole = try Data(contentsOf: URL(fileURLWithPath: path))
            func isRefused(_ bytes: Data) throws -> Bool {
                try bytes.write(to: URL(fileURLWithPath: "\(folder)/b"))
                do throws(SnapshotError) {
                    _ = try SnapshotFile(path: "\(folder)/b").verify()
                    return false
                } catch {
                    return error.message.contains("\(folder)/b")
                }
            }
            for place in whole.indices {
                var bytes = whole
                bytes[place] ^= 1 << UInt8(place % 8)
                #expect(try isRefused(bytes), "byte \(place) of \(whole.count)")
            }
            for length in stride(from: 0, to: whole.count, by: 7) { #expect(try isRefused(whole.prefix(length))) }
            #expect(try !isRefused(whole))
        }
    }

    @Test(arguments: [(ESTALE, true), (EIO, true), (EMFILE, true), (ENOENT, false), (EISDIR, false)])
    func anErrorOfTheDiskIsNoDamage(number: Int32, isTemporary: Bool) {
        #expect(SnapshotError("file", "cannot be read", number).isTemporary == isTemporary)
    }

    /// A driver that is late deletes nothing of a later one, whose files begin with a higher number.
    @Test func filesGoOnceNobodyNamesThem() async throws {
        let folder = FileManager.default.temporaryDirectory.path + "/dataprism-\(UUID().uuidString)/a/b"
        let store = SnapshotStore(folder: folder)
        #expect(try await store.collect(store.names(), upTo: 9) == 0)
        for (run, epoch) in [("3-x", 5), ("3-x", 6), ("4-y", 7)] as [(String, Epoch)] {
            try await store.write("text of \(epoch)", run: run, epoch: epoch)
        }
        for name in ["3-x-6-0.state.part", "notes.txt"] {
            #expect(FileManager.default.createFile(atPath: "\(folder)/\(name)", contents: nil))
        }
        #expect(try await store.text(run: "3-x", epoch: 6) == "text of 6")
        #expect(try await store.verify(["3-x-5.state", "4-y-7.state"]).rows == 2)
        #expect(try await store.collect(store.names().subtracting(["3-x-5.state"]), upTo: 3) == 2)
        let left = try FileManager.default.contentsOfDirectory(atPath: folder).sorted()
        #expect(left == ["3-x-5.state", "4-y-7.state", "notes.txt"])
        // A file under another name is of another time.
        try FileManager.default.moveItem(atPath: folder + "/4-y-7.state", toPath: folder + "/4-y-8.state")
        let error = await #expect(throws: SnapshotError.self) { try await store.text(run: "4-y", epoch: 8) }
        #expect(error?.message.contains("4-y-7.state") == true)
        let size = try Data(contentsOf: URL(filePath: folder + "/3-x-5.state")).count
        #expect(try await store.has(SnapshotPart(worker: 0, file: "3-x-5.state", bytes: size)))
        #expect(try await !store.has(SnapshotPart(worker: 0, file: "3-x-5.state", bytes: size + 1)))
        try FileManager.default.removeItem(atPath: String(folder.dropLast(4)))
    }
}
