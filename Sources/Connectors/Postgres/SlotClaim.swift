internal import Actors
internal import Dataflow

/// Records which PostgreSQL replication slot belongs to the sources of one connection, and renames the slot when the
/// user changes the option `slot`.
///
/// A name that the user chooses may be the name of another program's slot, and reading or dropping that slot would
/// destroy the program's position. So before the slot is created, Dataprism durably records that the name was free. No
/// other slot is ever read or dropped.
struct SlotClaim {
    /// The claim as the log stores it. This is a stored format.
    private struct Stored: Codable {
        var server: String
        var name: String
        /// The present name of a slot that is still to be renamed.
        var former: String?
    }

    private var stored: Stored
    /// The default name, which no other source has. The publications always have this name, whatever the slot is
    /// called.
    private let standard: String

    private static let position: String = "slot"

    var name: String { stored.name }

    init(_ positions: [String: [UInt8]], token: String, _ session: any DatabaseSession) throws(ConnectorError) {
        let (known, server): (Stored?, String) = (
            try StoredJSON.value(positions[Self.position]), try session.identity()
        )
        standard = "dataprism_" + token
        stored = known.flatMap { $0.server == server ? $0 : nil } ?? Stored(server: server, name: standard)
    }

    static func problem(ofName name: String) -> String? {
        let isPlain: Bool = name.utf8.allSatisfy {
            (0x61...0x7A).contains($0) || (0x30...0x39).contains($0) || $0 == 0x5F
        }
        return isPlain && name.utf8.count < 64
            ? nil : "the option slot is '\(name)': use up to 63 small letters, digits and underscores"
    }

    func stream(of session: any DatabaseSession, _ options: OptionValues) -> any ChangeStream {
        session.stream(named: standard, slot: stored.name, options)
    }

    /// Gives the slot the name in the options. It keeps its place in the server's log.
    mutating func follow(_ options: OptionValues, _ session: any DatabaseSession, _ task: SourceTask)
        async throws(ConnectorError)
    {
        try await finish(session, task)
        guard case let wanted = options.text("slot") ?? standard, wanted != stored.name else { return }
        guard try session.query("SELECT FROM pg_replication_slots WHERE slot_name = '\(wanted)'").isEmpty else {
            throw ConnectorError(
                "the server has a slot \(wanted) that this source has not made: name another in the option slot. If nobody needs it, run SELECT pg_drop_replication_slot('\(wanted)')"
            )
        }
        (stored.former, stored.name) = (stored.name, wanted)
        try await store(task)
        try await finish(session, task)
    }

    /// Completes a renaming of the slot that has begun.
    mutating func finish(_ session: any DatabaseSession, _ task: SourceTask) async throws(ConnectorError) {
        guard let former: String = stored.former.take(), let session = session as? PostgresSession else { return }
        try await PostgresStream(session, name: standard, slot: former, publication: nil).rename(to: stored.name)
        try await store(task)
    }

    private func store(_ task: SourceTask) async throws(ConnectorError) {
        var batch: TaskBatch = TaskBatch()
        batch.set(Self.position, to: try StoredJSON.bytes(stored))
        try await task.append(batch)
    }
}
