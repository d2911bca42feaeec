/// When another node takes over a job, such as a source, it opens a writer with the same id. The old writer may still
/// be alive, and must not append any more. This type is the index by which a log in Kafka decides which writer of an id
/// is the newest. It is built from the topic `_dataprism.writers`.
///
/// Each Kafka producer has its own transactional id, and writes a *registration* to that topic before it begins. A
/// writer that registers ends the transactions of all producers that registered before it, and then deletes their
/// registrations. Of two writers, the one that registered first is the older. Kafka's own fencing cannot decide this,
/// because it only knows which producer came last, and an old writer may need a new producer. Such a writer registers
/// the new producer with the offset of its own first registration.
struct KafkaRegistrations: Sendable {
    struct Registration: Sendable, Equatable {
        var offset: Int64
        var token: String
        /// The offset of the writer's first registration.
        var epoch: Int64
    }

    /// A producer of a writer's id.
    struct Name {
        var id: String
        var token: String

        var text: String { "\(id).\(token)" }
        var bytes: [UInt8] { Array(text.utf8) }

        init(id: String, token: String) { (self.id, self.token) = (id, token) }

        init?(_ bytes: UnsafeRawBufferPointer) {
            let text = String(decoding: bytes, as: UTF8.self)
            guard let dot = text.lastIndex(of: ".") else { return nil }
            (id, token) = (String(text[..<dot]), String(text[text.index(after: dot)...]))
        }

        func record(epoch: Int64?) -> RecordSet {
            var records = RecordSet()
            records.append(key: bytes, value: Array((epoch.map { "\($0)" } ?? "").utf8))
            return records
        }
    }

    private var known: [String: [Registration]] = [:]

    static func token() -> String { String(UInt64.random(in: 0...UInt64.max), radix: 36) }

    mutating func note(_ key: UnsafeRawBufferPointer, _ epoch: UnsafeRawBufferPointer?, at offset: Int64) {
        guard let name = Name(key) else { return }
        if let epoch {
            let epoch = Int64(String(decoding: epoch, as: UTF8.self)) ?? offset
            known[name.id, default: []].append(Registration(offset: offset, token: name.token, epoch: epoch))
        } else {
            known[name.id]?.removeAll { $0.token == name.token }
            if known[name.id]?.isEmpty == true { known[name.id] = nil }
        }
    }

    var ids: [String] { known.keys.sorted() }

    /// Returns the registrations of this writer, the oldest first.
    func registrations(of id: String) -> [Registration] { known[id] ?? [] }
}
