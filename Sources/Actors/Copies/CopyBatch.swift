internal import Dataflow
internal import Log

/// The wire format in which a node sends changes of its views' rows to another node. That node keeps a read-only *copy*
/// of the rows, so that queries still get answers while the cluster recovers from the first node's failure. A batch
/// holds consecutive numbered changes (*entries*) from the sender's ``CopyOutbox``.
///
/// The receiver can tell from the numbers alone whether the batch continues its copy, so it need not decode the entries
/// at once. Every step of the pipeline sends an entry for each changed shard (one worker thread's part of a view),
/// which is why entries have a binary format and are not `Codable`.
package struct CopyBatch: Sendable {
    /// The number of the entry before the first one. nil if the first entry is a reset, which may follow any entry.
    package let previous: Int64?
    /// The number of the last entry.
    package let last: Int64
    package let bytes: [UInt8]

    package init(previous: Int64?, last: Int64, bytes: [UInt8]) {
        self.previous = previous
        self.last = last
        self.bytes = bytes
    }

    init(_ entries: [CopyEntry], last: Int64) {
        var bytes: [UInt8] = []
        for entry in entries { entry.encode(to: &bytes) }
        let isReset: Bool = if case .reset? = entries.first?.action { true } else { false }
        self.init(previous: isReset ? nil : last - Int64(entries.count), last: last, bytes: bytes)
    }

    func entries() throws(DeltaCodecError) -> [CopyEntry] {
        try bytes.withUnsafeBytes { buffer in
            Result { () throws(DeltaCodecError) in
                var reader = EntryReader(buffer)
                var entries: [CopyEntry] = []
                while !reader.isAtEnd { entries.append(try reader.entry()) }
                return entries
            }
        }.get()
    }
}

private enum ActionCode: UInt8 { case reset, begin, rows, complete, changes, drop }

extension CopyEntry {
    /// Writes the action's code and its values, then the shard, and then the deltas. Lists and texts follow their
    /// lengths.
    fileprivate func encode(to bytes: inout [UInt8]) {
        func append(_ text: String) {
            bytes.append(little: UInt32(text.utf8.count))
            bytes.append(contentsOf: text.utf8)
        }
        switch action {
        case .reset: bytes.append(ActionCode.reset.rawValue)
        case .rows: bytes.append(ActionCode.rows.rawValue)
        case .complete: bytes.append(ActionCode.complete.rawValue)
        case .drop: bytes.append(ActionCode.drop.rawValue)
        case .begin(let types, let key, let epoch):
            bytes.append(ActionCode.begin.rawValue)
            bytes.append(little: UInt32(types.count))
            for type in types { append(type.name) }
            bytes.append(little: UInt32(key.count))
            for column in key { bytes.append(little: UInt32(column)) }
            bytes.append(little: epoch.rawValue)
        case .changes(let epoch, let forgetBefore):
            bytes.append(ActionCode.changes.rawValue)
            bytes.append(little: epoch.rawValue)
            bytes.append(little: forgetBefore.rawValue)
        }
        append(relation.rawValue)
        bytes.append(little: UInt32(worker))
        append(kind.rawValue)
        bytes.append(little: UInt32(deltas.count))
        for delta in deltas { DeltaCodec.encode(delta, to: &bytes) }
    }
}

private typealias EntryReader = ByteCursor<UnsafeRawBufferPointer, DeltaCodecError>

extension EntryReader {
    fileprivate mutating func entry() throws(DeltaCodecError) -> CopyEntry {
        var entry = CopyEntry(action: try action(), relation: RelationID(try countedText()), worker: try number())
        guard let kind = ShardSet.Kind(rawValue: try countedText()) else {
            throw DeltaCodecError("the kind of a shard is unknown")
        }
        entry.kind = kind
        for _ in 0..<(try number()) {
            var end: Int = position
            entry.deltas.append(try DeltaCodec.decode(bytes, at: &end))
            try skip(end - position)
        }
        return entry
    }

    private mutating func action() throws(DeltaCodecError) -> CopyEntry.Action {
        switch ActionCode(rawValue: try byte()) {
        case nil: throw DeltaCodecError("the action of an entry is unknown")
        case .reset: return .reset
        case .rows: return .rows
        case .complete: return .complete
        case .drop: return .drop
        case .changes: return .changes(epoch: Epoch(try little()), forgetBefore: Epoch(try little()))
        case .begin:
            var types: [DataType] = []
            for _ in 0..<(try number()) {
                guard let type = DataType(name: try countedText()) else { throw DeltaCodecError("a type is unknown") }
                types.append(type)
            }
            var key: [Int] = []
            for _ in 0..<(try number()) { key.append(try number()) }
            return .begin(types: types, key: key, epoch: Epoch(try little()))
        }
    }

    private mutating func number() throws(DeltaCodecError) -> Int { Int(try little(UInt32.self)) }

    private mutating func countedText() throws(DeltaCodecError) -> String { try text(try number()) }
}
