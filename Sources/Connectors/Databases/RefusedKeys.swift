internal import Reading

/// Remembers the keys whose newest rows from a database were *refused*: they became dead letters, so the source's table
/// has no row for these keys.
///
/// PostgreSQL's change stream leaves unchanged long values out of an update, and the table normally fills them in from
/// its stored row. For these keys it cannot, so ``RowEncoder`` must refuse the update too.
struct RefusedKeys: Sendable, Equatable {
    /// This is a stored format. Once there are too many keys, it has only ``anyKey``.
    private(set) var hashes: Set<UInt64>

    private static let anyKey: UInt64 = 0
    /// The set is kept small, because it is appended with the source's position whenever it changes.
    private static let countMax: Int = 1_000

    init(hashes: Set<UInt64> = []) { self.hashes = hashes }

    var isEmpty: Bool { hashes.isEmpty }

    /// Returns whether the newest row of a key may have been refused. `key` has the texts of the key's fields.
    func mayContain(_ key: [[UInt8]?]) -> Bool { hashes.contains(Self.anyKey) || hashes.contains(Self.hash(of: key)) }

    mutating func insert(_ key: [[UInt8]?]) { formUnion([Self.hash(of: key)]) }

    mutating func remove(_ key: [[UInt8]?]) { hashes.remove(Self.hash(of: key)) }

    mutating func formUnion(_ others: Set<UInt64>) {
        hashes.formUnion(others)
        if hashes.count > Self.countMax || hashes.contains(Self.anyKey) { hashes = [Self.anyKey] }
    }

    private static func hash(of key: [[UInt8]?]) -> UInt64 {
        Origin(name: key.map { String(decoding: $0 ?? [], as: UTF8.self) }.joined(separator: "\0")).id
    }
}

extension CapturedTable {
    /// Puts the refused keys into the state that is appended next.
    ///
    /// - Parameter hashes: the keys that were refused in a chunk of the table's copy.
    func storeRefusedKeys(adding hashes: Set<UInt64> = []) {
        rows.refused.formUnion(hashes)
        if rows.refused.hashes != state?.refused ?? [] { state?.refused = rows.refused.hashes }
    }
}
