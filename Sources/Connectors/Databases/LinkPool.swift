internal import Actors
internal import Dataflow
internal import Synchronization

/// A pool of database sessions, so that many sinks do not need a connection each. The sinks of a node share a pool if
/// they log in to the same database in the same way.
actor LinkPool {
    private let access: DatabaseAccess
    private var idle: [DatabaseLink] = []
    /// The time since which each busy session has been in use.
    private var busy: [ObjectIdentifier: ContinuousClock.Instant] = [:]
    /// The tickets of the calls that wait, in order.
    private var line: [Int] = []
    private var tickets: Int = 0

    private static let size: Int = 4
    /// A session that is busy for longer than this may be waiting for a lock. It then no longer counts towards the
    /// pool's size, so that it holds up no other sink.
    private static let timeout: Duration = .seconds(2)

    /// The pools of one connector. Each lasts as long as a sink has it.
    final class All: Sendable {
        private struct Entry { weak var pool: LinkPool? }

        private let entries: Mutex<[[String?]: Entry]> = Mutex([:])

        func pool(for access: DatabaseAccess, _ options: OptionValues) -> LinkPool {
            let key: [String?] = DatabaseAccess.options(port: 0).map { options.text($0.name) }
            return entries.withLock { entries in
                let pool: LinkPool = entries[key]?.pool ?? LinkPool(access)
                entries = entries.filter { $0.value.pool != nil }
                entries[key] = Entry(pool: pool)
                return pool
            }
        }
    }

    private init(_ access: DatabaseAccess) { self.access = access }

    /// Waits for a free session, and runs `body` with it. `body` must leave no transaction open, unless it throws.
    func run<Value: Sendable>(
        _ body: @escaping @Sendable (any DatabaseSession) throws(ConnectorError) -> Value
    ) async throws(ConnectorError) -> Value {
        let link: DatabaseLink = try await take()
        defer {
            busy[ObjectIdentifier(link)] = nil
            if idle.count < Self.size { idle.append(link) }
        }
        return try await link.run { session throws(ConnectorError) in try body(session) }
    }

    private func take() async throws(ConnectorError) -> DatabaseLink {
        tickets += 1
        let ticket: Int = tickets
        line.append(ticket)
        defer { line.removeAll { $0 == ticket } }
        while let place: Int = line.firstIndex(of: ticket),
            place + busy.values.count(where: { .now < $0 + Self.timeout }) >= Self.size
        {
            try await ConnectorError.sleep(for: .milliseconds(1 + place / Self.size))
        }
        let link: DatabaseLink = idle.popLast() ?? DatabaseLink(access)
        busy[ObjectIdentifier(link)] = .now
        return link
    }
}
