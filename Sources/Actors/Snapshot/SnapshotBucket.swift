/// The interface to an object store, such as S3, that holds the files of snapshots (the saved state of all operators)
/// in place of a folder, so that they outlive a node's disk. ``SnapshotStore`` uses it. Each call retries by itself
/// before it fails.
package protocol SnapshotBucket: Sendable {
    /// The bucket's address, for messages. It contains no secrets.
    var address: String { get }

    /// Stores a local file under a name, whole or not at all.
    func put(_ name: String, from path: String) async throws(SnapshotError)
    /// Writes what is stored under a name to a new local file.
    func get(_ name: String, to path: String) async throws(SnapshotError)
    /// Reads exactly this range of a file. The range is a few megabytes at most.
    func read(_ name: String, _ bytes: Range<Int>) async throws(SnapshotError) -> [UInt8]
    /// The sizes of the files whose names begin with `prefix`, by name. Names of folders end with a slash.
    func sizes(prefix: String) async throws(SnapshotError) -> [String: Int]
    /// Deletes a file. It is no error if the file is already gone.
    func delete(_ name: String) async throws(SnapshotError)
}
