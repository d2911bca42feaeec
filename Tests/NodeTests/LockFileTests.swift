import Foundation
import Testing

@testable import Commands
@testable import Node

/// Who a file belongs to, and that what was left behind in it is nobody's.
@Suite struct LockFileTests {
    private static func with(_ body: (String) throws -> Void) throws {
        let directory = FileManager.default.temporaryDirectory.path + "/dataprism-\(UUID().uuidString)"
        try FileManager.default.createDirectory(atPath: directory, withIntermediateDirectories: true)
        defer { do { try FileManager.default.removeItem(atPath: directory) } catch { Issue.record("\(error)") } }
        try body(directory)
    }

    @Test func aFileBelongsToOneProcessAsLongAsItLives() throws {
        try Self.with { directory in
            let path = directory + "/lock"
            #expect(LockFile.holder(path) == .nobody)
            do {
                let lock = try LockFile(path)
                #expect(LockFile.holder(path) == .process(getpid()))
                let held = #expect(throws: LockFile.Held.self) { _ = try LockFile(path) }
                #expect(held?.pid == getpid())
                withExtendedLifetime(lock) {}
            }
            // The number is still there, the lock is not.
            #expect(FileManager.default.contents(atPath: path) == Data("\(getpid())\n".utf8))
            #expect(LockFile.holder(path) == .nobody)
            withExtendedLifetime(try LockFile(path)) {}
        }
    }

    /// The bug: whoever has the number today is taken for the process that wrote it.
    @Test func aNumberOfAProcessThatHasNotTheFileOpenIsNotBelieved() throws {
        try Self.with { directory in
            let path = directory + "/lock"
            let lock = try LockFile(path)
            for text in ["1\n", "\(getppid())", "-1", "0", "", "x"] {
                try Data(text.utf8).write(to: URL(fileURLWithPath: path))
                #expect(LockFile.holder(path) == .unknown, "\(text)")
            }
            withExtendedLifetime(lock) {}
        }
    }

    /// The bug: a file that happens to be called lock is emptied, or the one that a link leads to.
    @Test func whatIsNoLockIsLeftAsItIs() throws {
        try Self.with { directory in
            let path = directory + "/lock"
            for text in ["my notes\n", "12 of them", String(repeating: "7", count: 25)] {
                try Data(text.utf8).write(to: URL(fileURLWithPath: path))
                #expect(throws: ConfigurationFailure.self) { _ = try LockFile(path) }
                #expect(FileManager.default.contents(atPath: path) == Data(text.utf8))
            }
            let target = directory + "/target"
            try Data("1\n".utf8).write(to: URL(fileURLWithPath: target))
            #expect(unlink(path) == 0 && symlink(target, path) == 0)
            let link = #expect(throws: ConfigurationFailure.self) { _ = try LockFile(path) }
            #expect(link?.description.hasSuffix("it is a symbolic link") == true && LockFile.holder(path) == .nobody)
            #expect(FileManager.default.contents(atPath: target) == Data("1\n".utf8))
            #expect(unlink(path) == 0 && mkfifo(path, 0o600) == 0)
            #expect(throws: ConfigurationFailure.self) { _ = try LockFile(path) }
            #expect(LockFile.holder(path) != .process(getpid()))
        }
    }

    @Test func aClusterDirectoryIsTakenOnceAndFindsItsNodes() throws {
        try Self.with { path in
            let directory = ClusterDirectory(path: path + "/c")
            let lock = try directory.take()
            #expect(directory.holder == .process(getpid()))
            let refusal = #expect(throws: CommandFailure.self) { _ = try directory.take() }
            #expect(refusal?.description.contains("by process \(getpid())") == true)
            try directory.checkIdle()
            try directory.note(["a", "b", "../x"])
            #expect(directory.noted == ["a", "b"])
            let node = try DataDirectory(directory.path + "/b")
            // The bug: a node that was started again by itself is in the way of `up`, but `down` does not know it.
            for _ in 1...2 {
                #expect(directory.nodes == [ClusterDirectory.Node(name: "b", pid: getpid())])
                let busy = #expect(throws: CommandFailure.self) { try directory.checkIdle() }
                #expect(busy?.description.contains("node b (pid \(getpid()))") == true)
                try directory.forget()
                #expect(directory.noted.isEmpty)
            }
            withExtendedLifetime((lock, node)) {}
        }
    }
}
