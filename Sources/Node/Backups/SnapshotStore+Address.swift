internal import Actors
internal import Connectors
internal import Foundation

extension SnapshotStore {
    /// The files in a folder, or under `s3://BUCKET/PREFIX`. Those of a bucket pass through `scratch`.
    static func at(_ address: String, _ scratch: ScratchFolder) throws -> SnapshotStore {
        guard address.contains("://") else { return SnapshotStore(folder: address) }
        let location = try ConfigurationFailure.of {
            try S3Location(address, environment: ProcessInfo.processInfo.environment)
        }
        return SnapshotStore(folder: scratch.path, bucket: S3Bucket(location))
    }

    /// A place as every process of this machine finds it.
    static func absolute(_ address: String) -> String {
        address.contains("://") ? address : URL(fileURLWithPath: address).standardizedFileURL.path
    }
}

/// The name of a folder for a command's own files. Whoever needs it makes it. It goes with the last reference.
final class ScratchFolder: Sendable {
    let path: String

    init(in parent: String = FileManager.default.temporaryDirectory.path) {
        path = "\(parent)/dataprism-\(String(UInt64.random(in: .min ... .max), radix: 36))"
    }

    deinit {
        guard FileManager.default.fileExists(atPath: path) else { return }
        do {
            try FileManager.default.removeItem(atPath: path)
        } catch {
            complain("warning: \(path) was not deleted: \(error.localizedDescription)")
        }
    }
}
