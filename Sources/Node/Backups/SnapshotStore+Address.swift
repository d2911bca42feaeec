internal import Actors
internal import Commands
internal import Connectors
internal import Foundation

// Commands let the user name either a folder or `s3://BUCKET/PREFIX` as the location of snapshots and backups. This
// file turns such an address into a `SnapshotStore`, which reads and writes files in both alike.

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
