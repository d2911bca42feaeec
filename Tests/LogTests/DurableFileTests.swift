import Foundation
import Log
import Testing

@Suite struct DurableFileTests {
    private struct Failed: Error, Equatable {
        let step: FileFailure.Step
        let code: Int32
    }

    private static func open(_ path: String) throws(Failed) -> DurableFile<Failed> {
        try DurableFile<Failed>(path, .new(mode: 0o600)) { Failed(step: $0.step, code: $0.code) }
    }

    @Test func aFileGetsItsNameOnlyWhenItIsPublished() throws {
        let files = FileManager.default
        let folder: String = files.temporaryDirectory.path + "/" + UUID().uuidString
        try files.createDirectory(atPath: folder, withIntermediateDirectories: true)
        defer { try? files.removeItem(atPath: folder) }

        let first = try Self.open(folder + "/first.part")
        try first.write([1, 2])
        try first.write([3])
        #expect(!files.fileExists(atPath: folder + "/file"))
        try first.publish(as: folder + "/file")
        #expect(try files.contentsOfDirectory(atPath: folder) == ["file"])

        let second = try Self.open(folder + "/second.part")
        #expect(throws: Failed(step: .rename, code: EEXIST)) {
            try second.publish(as: folder + "/file", replacing: false)
        }
        #expect(files.contents(atPath: folder + "/file") == Data([1, 2, 3]))
    }
}
