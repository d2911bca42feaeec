/// A place for the files of snapshots that is not a folder. Its calls try again by themselves before they fail.
package protocol SnapshotBucket: Sendable {
    /// For messages. It has no secrets.
    var address: String { get }

    /// Stores a local file under a name, whole or not at all.
    func put(_ name: String, from path: String) async throws(SnapshotError)
    /// Writes what is stored under a name to a new local file.
    func get(_ name: String, to path: String) async throws(SnapshotError)
    /// Exactly these bytes of it, which are a few megabytes at most.
    func read(_ name: String, _ bytes: Range<Int>) async throws(SnapshotError) -> [UInt8]
    /// The sizes of the files whose names begin with `prefix`, by name. Names of folders end with a slash.
    func sizes(prefix: String) async throws(SnapshotError) -> [String: Int]
    /// The file may be gone already.
    func delete(_ name: String) async throws(SnapshotError)
}
