internal import Actors
internal import Commands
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
