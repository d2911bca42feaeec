internal import Synchronization

/// Metrics about the rows that this node's workers have sent to and received from other nodes since the process
/// started. Rows travel between nodes (the *exchange*) so that all rows with one key meet on one worker. They are sent
/// in *frames* over streams, and an *edge* is the route from a sender to a receiver. A *generation* is one assignment
/// of work to the cluster's nodes, which ends when a node comes, goes or fails.
package struct ExchangeCounts: Sendable, Equatable {
    package var framesSent = 0
    package var framesReceived = 0
    package var rowsSent = 0
    package var rowsReceived = 0
    /// The bytes of frames, including their headers.
    package var bytesSent = 0
    package var bytesReceived = 0
    /// Refused streams: of another generation, of edges that do not end here, or from a node that does not have the
    /// sending worker.
    package var refused = 0
    /// Frames that arrived after their generation had ended.
    package var framesFenced = 0
    /// Edges that broke.
    package var broken = 0
    /// Streams whose connection broke, so that they were tried again.
    package var resumed: Int = 0
    /// How many nanoseconds were spent on encoding and decoding frames.
    package var codingNanoseconds: Int64 = 0

    package init() {}
}

/// Holds the ``ExchangeCounts`` for the threads that update them. They do so once per frame, never per row.
package final class ExchangeCounters: Sendable {
    private let counts = Mutex(ExchangeCounts())

    package init() {}

    package var current: ExchangeCounts { counts.withLock { $0 } }

    package func update(_ body: (inout ExchangeCounts) -> Void) { counts.withLock { body(&$0) } }
}
