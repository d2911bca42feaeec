import Connectors
import Glibc
import Testing

import Actors

/// What sources may open: regular files, and only those of the folders that were named.
@Suite struct FileFoldersTests {
    /// `in/a`, `in/deep/b`, `out/c` and links between them, in a folder that is gone afterwards.
    private static func with(_ body: (String) async throws -> Void) async throws {
        var template = Array("/tmp/dataprism-XXXXXX".utf8CString)
        try #require(mkdtemp(&template) != nil)
        let root = String(decoding: template.dropLast().map { UInt8(bitPattern: $0) }, as: UTF8.self)
        defer { #expect(system("rm -r '\(root)'") == 0) }
        for folder in ["in", "in/deep", "out", "inner"] { #expect(mkdir("\(root)/\(folder)", 0o700) == 0) }
        for file in ["in/a", "in/deep/b", "out/c", "inner/d"] {
            let descriptor = open("\(root)/\(file)", O_WRONLY | O_CREAT, 0o600)
            #expect(write(descriptor, "1\n", 2) == 2 && close(descriptor) == 0)
        }
        #expect(symlink("../out/c", "\(root)/in/file") == 0 && symlink("../out", "\(root)/in/folder") == 0)
        #expect(symlink("deep/b", "\(root)/in/own") == 0 && symlink("\(root)/in", "\(root)/entry") == 0)
        try await body(root)
    }

    private static func refusal(_ folders: FileFolders, _ path: String) -> String? {
        do throws(ConnectorError) {
            close(try folders.open(path))
            return nil
        } catch {
            return error.message
        }
    }

    @Test func onlyFilesOfTheFoldersAreOpened() async throws {
        try await Self.with { root in
            for folders in [try FileFolders([root + "/in"]), try FileFolders([root + "/entry/"])] {
                for path in ["in/a", "in/deep/b", "in/own", "entry/a", "in/../in/a", "out/../in/a"] {
                    #expect(Self.refusal(folders, "\(root)/\(path)") == nil, "\(path)")
                }
                for path in [
                    "out/c", "in/../out/c", "in/file", "in/folder/c", "entry/file", "inner/d", "out/none", "none",
                    "in/folder/none",
                ] {
                    let refusal = Self.refusal(folders, "\(root)/\(path)")
                    #expect(
                        refusal?.contains("not in a folder that sources may read") == true, "\(path): \(refusal ?? "")")
                }
                #expect(Self.refusal(folders, root + "/in/none")?.contains("No such file") == true)
            }
            #expect(Self.refusal(.all, root + "/in/file") == nil)
            #expect(throws: ConnectorError.self) { try FileFolders([root + "/none"]) }
            #expect(throws: ConnectorError.self) { try FileFolders([root + "/in/a"]) }
        }
    }

    /// The bug: a FIFO without a writer stops the thread that reads all files.
    @Test func whatIsNoRegularFileIsRefused() async throws {
        try await Self.with { root in
            #expect(mkfifo(root + "/in/fifo", 0o600) == 0)
            for (path, kind) in [(root + "/in/fifo", "a FIFO"), (root + "/in", "a folder"), ("/dev/zero", "a device")] {
                #expect(Self.refusal(.all, path)?.contains("it is \(kind)") == true)
            }
        }
    }

    @Test func aPatternMatchesRegularFilesAndTellsNoNamesFromElsewhere() async throws {
        try await Self.with { root in
            #expect(mkfifo(root + "/in/fifo", 0o600) == 0)
            let all = FileThread()
            #expect(try await all.files(matching: root + "/in/*") == ["a", "file", "own"].map { "\(root)/in/\($0)" })
            let files = FileThread(folders: try FileFolders([root + "/in"]))
            #expect(try await files.files(matching: root + "/in/d*/*") == [root + "/in/deep/b"])
            for pattern in [root + "/out/*", root + "/*/c", "/etc/pass*"] {
                await #expect(throws: ConnectorError.self, "\(pattern)") { try await files.files(matching: pattern) }
            }
        }
    }
}
