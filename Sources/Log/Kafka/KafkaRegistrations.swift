/// Fences the writers of a log in Kafka: it tracks the producers of each writer's id, from the topic
/// `_dataprism.writers`, so that only the newest writer of an id can append.
///
/// Each producer has its own transactional id, and a record here before it begins. A writer that registers ends the
/// transactions of all that registered before it, and then deletes their records. Of two writers, the one that
/// registered first is the older one. Kafka's own fences do not decide this, because they only know who came last. So
/// if a writer needs another producer, it registers it with the offset of its own first registration.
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
