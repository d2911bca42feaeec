/// The time-outs, sizes and rates that bound the HTTP/2 connections between nodes, so that a slow, faulty or hostile
/// peer cannot use up a node's memory or time. A stranger is a peer that has not authenticated yet. Each limit has a
/// default, a test, and a counter or a log line for when it is reached.
package struct TransportLimits: Sendable, Equatable {
    /// How long a connection may take to authenticate. This covers TLS, preface and handshake together.
    package var handshakeTimeout: Duration = .seconds(5)
    /// After this time without a call or stream, a connection is closed gracefully. Its owner connects again when
    /// necessary.
    package var idleTimeout: Duration = .seconds(600)
    /// After this time without received data, a ping is sent.
    package var keepAliveInterval: Duration = .seconds(5)
    /// After this time without an answer to a ping, the connection is lost. It limits how long a half-open connection
    /// looks alive.
    package var keepAliveTimeout: Duration = .seconds(10)
    /// After this time, a served call is reset if its request or answer is still not complete.
    package var callTimeoutMax: Duration = .seconds(60)
    /// How long a graceful end waits for running calls and streams.
    package var drainTimeout: Duration = .seconds(10)

    /// The most accepted connections: four for each node of the largest cluster. Further ones are closed at once.
    package var connectionsMax = 4 * MembershipSettings.membersMax
    /// The most accepted connections that have not authenticated.
    package var strangersMax = 64

    /// How many streams a peer may have open on a connection: first before it has authenticated, then for each purpose.
    package var strangerStreamsMax = 8
    package var controlStreamsMax = 256
    /// The limit for data connections is far more than the calls and streams of two nodes need.
    package var dataStreamsMax = 2 * 64 * 64
    /// After this many streams, a connection's owner gets a new one. It is half of HTTP/2's stream numbers, so that
    /// present users can continue.
    package var connectionStreamsMax = 1 << 29

    /// The size of one header block. As in HTTP/2, each name and value counts 32 bytes more.
    package var headerBytesMax = 16 * 1024
    /// The size of one call's request or answer.
    package var bodyBytesMax = 16 * 1024 * 1024
    /// The size of a stranger's request. Handshake messages are far smaller.
    package var strangerBodyBytesMax = 4096
    /// The size of one frame on a stream. A stream holds at most half a window and one frame in memory.
    package var frameBytesMax = 16 * 1024 * 1024
    /// How many bytes a sender may have on the way on one stream, for each purpose.
    package var controlWindowBytes = 256 * 1024
    package var dataWindowBytes = 1024 * 1024
    /// The size of an HTTP/2 DATA frame on connections for data. It is large, to reduce the cost per byte. Nothing
    /// waits for a complete frame.
    package var dataFrameBytes = 128 * 1024
    /// The size that HTTP/2 allows every peer. Connections for other purposes keep it.
    static let leastDataFrameBytes = 16 * 1024
    /// The connection's own window. It reopens at once, so it limits only the data inside the network.
    package var connectionWindowBytes = 8 * 1024 * 1024
    /// How many bytes a sender may queue on one stream before `send` returns `full`. One frame may exceed this.
    package var sendBytesMax = 1024 * 1024
    /// How many calls may wait for an answer on one connection.
    package var callsMax = 1024
    /// How many calls from all connections may wait to be served.
    package var callQueueMax = 4096
    /// How many answers are kept for callers whose connection may have broken, of how many bytes, and for how long. The
    /// newest one is always kept.
    package var keptAnswersMax: Int = 4096
    package var keptAnswerBytesMax: Int = 8 * 1024 * 1024
    package var keptAnswerTime: Duration = .seconds(30)

    /// How many streams the peer may reset, including resets that it provokes.
    package var resets = RateLimit(burst: 200, perSecond: 33)
    /// How many streams the peer may reset on a data connection, where every stream is reset at once when the cluster
    /// assigns its work anew.
    package var dataResets = RateLimit(burst: 4 * 2 * 64 * 64, perSecond: 64 * 64)
    package var settings = RateLimit(burst: 10, perSecond: 10)
    package var pings = RateLimit(burst: 20, perSecond: 10)
    /// Frames that carry nothing: PRIORITY, empty DATA and unknown types.
    package var strayFrames = RateLimit(burst: 200, perSecond: 33)
    /// WINDOW_UPDATE frames. A healthy receiver sends two per window.
    package var windowUpdates = RateLimit(burst: 20_000, perSecond: 20_000)
    /// CONTINUATION frames after one HEADERS frame.
    package var continuationsMax = 8
    /// Entries of one SETTINGS frame.
    package var settingsEntriesMax = 32
    /// How many answers to pings and settings may wait for a peer that does not read.
    package var acknowledgementsMax = 1000

    package init() {}
}

/// How often a peer may do something: in one burst, and per second on average.
package struct RateLimit: Sendable, Equatable {
    package var burst: Int
    package var perSecond: Int

    package init(burst: Int, perSecond: Int) {
        precondition(burst > 0 && perSecond > 0)
        self.burst = burst
        self.perSecond = perSecond
    }
}

/// A token bucket for a ``RateLimit``. It is full at first, and is refilled over time up to the burst.
package struct RateBudget: Sendable, Equatable {
    private let limit: RateLimit
    /// Tokens multiplied by 10⁹, so that each nanosecond adds a whole number.
    private var scaledTokens: Int64
    private var refilledAt: Int64

    /// - Parameter now: nanoseconds of a monotonic clock.
    package init(_ limit: RateLimit, now: Int64) {
        self.limit = limit
        scaledTokens = Int64(limit.burst) * 1_000_000_000
        refilledAt = now
    }

    /// Takes one token. Returns false if there is none.
    package mutating func take(now: Int64) -> Bool {
        let most = Int64(limit.burst) * 1_000_000_000
        let elapsed = max(0, now - refilledAt)
        refilledAt = max(now, refilledAt)
        let (refill, hasOverflowed) = elapsed.multipliedReportingOverflow(by: Int64(limit.perSecond))
        scaledTokens = hasOverflowed ? most : min(most, scaledTokens &+ min(refill, most))
        guard scaledTokens >= 1_000_000_000 else { return false }
        scaledTokens -= 1_000_000_000
        return true
    }
}
