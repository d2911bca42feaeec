/// The tuning of an ``EmbeddedLog``: syncing, time limits, threads, and the sizes at which SQLite's write-ahead log is
/// copied. The defaults suit a node.
package struct EmbeddedLogOptions: Sendable {
    package enum Synchronous: String, Sendable {
        /// Every commit is synced before it is acknowledged.
        case full
        /// Nothing is synced. This is only for measuring the cost of a sync and for proving that tests notice. Never
        /// use it for data.
        case off
    }

    package var synchronous: Synchronous
    /// The log's clock, in microseconds since 1970.
    package var now: @Sendable () -> Int64
    /// How many appends may wait. Further ones are refused as busy.
    package var waitingMax: Int
    /// How long a write waits for another process's transaction.
    package var busyMilliseconds: Int
    /// How long a start waits for other processes.
    package var openingMilliseconds: Int
    /// The number of reader threads.
    package var readers: Int
    /// The write-ahead log is copied into the database each time it has grown by this many bytes.
    package var checkpointBytes = 16 << 20
    /// The write-ahead log must start over before a commit that would make it larger than this.
    package var writeAheadBytes = 40 << 20
    /// The size to which the write-ahead log's file shrinks when it starts over. Writing and syncing cost more while a
    /// file grows.
    var keptBytes: Int = 42 << 20
    /// Whether checkpoints avoid SQLite's fault (see ``Checkpoint``). False is only for proving that tests notice.
    /// Never use it for data.
    package var areCheckpointsGuarded = true

    package init(
        synchronous: Synchronous = .full, now: @escaping @Sendable () -> Int64 = { WallClock.steadyMicroseconds },
        waitingMax: Int = 4096, busyMilliseconds: Int = 2000, openingMilliseconds: Int = 10_000, readers: Int = 2
    ) {
        self.synchronous = synchronous
        self.now = now
        self.waitingMax = waitingMax
        self.busyMilliseconds = busyMilliseconds
        self.openingMilliseconds = openingMilliseconds
        self.readers = readers
    }
}
