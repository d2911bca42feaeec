internal import Actors
internal import Commands
internal import Connectors
internal import Foundation

// Turns an address that a user has given, a folder or `s3://BUCKET/PREFIX`, into a `SnapshotStore`. So commands treat
// folders and buckets alike.

extension SnapshotStore {
    /// Returns the store at `address`. The files of a bucket pass through the folder `scratch`.
    static func at(_ address: String, _ scratch: ScratchFolder) throws -> SnapshotStore {
        guard address.contains("://") else { return SnapshotStore(folder: address) }
        let location = try ConfigurationFailure.of {
            try S3Location(address, environment: ProcessInfo.processInfo.environment)
        }
        return SnapshotStore(folder: scratch.path, bucket: S3Bucket(location))
    }

    /// Makes a folder's path absolute, so that every process of this machine finds it. A bucket's address stays as it
    /// is.
    static func absolute(_ address: String) -> String {
        address.contains("://") ? address : URL(fileURLWithPath: address).standardizedFileURL.path
    }
}
