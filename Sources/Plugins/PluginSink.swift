internal import Actors
internal import CPlugin
internal import Connectors
internal import Dataflow
internal import Log
internal import Reading

/// Delivers a view's changes to a sink that a user has written as a plug-in. Each batch of changes is cut into *slices*
/// of limited size, and the plug-in's `write` is called for each slice on a dedicated thread.
///
/// After a failure or a crash, a slice may be sent again. It then has the same changes and the same id, so the plug-in
/// can skip it. No other changes get that id.
actor PluginSink: SinkTarget {
    private let sink: SinkDefinition
    private let context: SinkContext
    private let transport: PluginTransport
    private let secrets: Secrets
    private let rowsMax: Int
    private let thread = DedicatedThread()
    private var link: PluginLink?
    /// The batch that is on its way, and how many of its slices have arrived.
    private var begun: (epoch: Epoch, slices: Int) = (0, 0)
    private var kept: CachedText?

    private static let bytesMax: Int = 8 << 20

    init(_ sink: SinkDefinition, _ context: SinkContext, _ transport: PluginTransport, _ secrets: Secrets)
        throws(OptionError)
    {
        (self.sink, self.context, self.transport, self.secrets) = (sink, context, transport, secrets)
        rowsMax = Int(try context.options.integer("batch_rows") ?? 1)
    }

    nonisolated var knowsArrival: Bool { false }

    func open(_ last: SinkRecord?) async throws(ConnectorError) -> Bool {
        try await thread.run { () async throws(ConnectorError) in try await self.connect() }
        return last == nil
    }

    /// Returns the note that is stored with the batch: the number of slices, and a random text for their ids.
    func prepare(_ batch: SinkBatch) -> String? {
        let count: Int = max(SinkText.sliceCount(batch.rowCount, rowsMax: rowsMax), batch.byteCount / Self.bytesMax)
        return batch.record.note ?? "\(count),\(String(UInt128.random(in: 0..<1 << 96), radix: 36))"
    }

    func publish(_ batch: SinkBatch) async throws(ConnectorError) {
        try await thread.run { () async throws(ConnectorError) in try await self.send(batch) }
    }

    // MARK: On the thread

    private func connect() throws(ConnectorError) {
        if link == nil { link = try PluginLink(transport, context.options, secrets) }
    }

    private func send(_ batch: SinkBatch) throws(ConnectorError) {
        try connect()
        let (epoch, part): (Epoch, SinkPart?) = (batch.record.to.epoch, batch.record.part)
        let note: [Substring] = batch.record.note?.split(separator: ",") ?? []
        if begun.epoch != epoch { (begun, kept) = ((epoch, 0), nil) }
        let count: Int = max(1, part?.slices ?? note.first.flatMap { Int($0) } ?? 1)
        let kept: CachedText =
            kept?.ifValid(for: batch)
            ?? CachedText(SinkText(batch, of: sink, context.format, slices: count, isMessages: true), of: batch)
        self.kept = kept
        let name: String = "\(sink.plainName)-\(epoch)-\(note.last ?? "")" + (sink.task.map { ".\($0)" } ?? "")
        begun.slices = max(begun.slices, part?.slice ?? 0)
        if part?.rows != nil { return try send(begun.slices, part, kept, name: name) }
        while begun.slices < count {
            guard !Task.isCancelled else { throw .cancelled }
            try send(begun.slices, part, kept, name: name)
            begun.slices += 1
        }
        self.kept = nil
    }

    /// Sends a slice, or the part's rows of it.
    private func send(_ slice: Int, _ part: SinkPart?, _ kept: CachedText, name: String) throws(ConnectorError) {
        let rows: SinkRows = kept.rows(ofSlice: slice)
        var (bytes, changes): ([UInt8], [DataprismChange]) = ([], [])
        rows.forEach(in: part?.rows) { key, line, isRemoved in
            bytes.append(contentsOf: key)
            bytes.append(contentsOf: line)
            changes.append(
                DataprismChange(
                    key: nil, key_size: Int64(key.count), message: nil, message_size: Int64(line.count),
                    is_removal: isRemoved ? 1 : 0))
        }
        guard !changes.isEmpty else { return }
        let range: Range<Int> = part?.rows ?? 0..<changes.count
        let id: String = "\(name)-\(slice)" + (part?.slice == slice ? "-\(range.lowerBound)-\(changes.count)" : "")
        let failure: PluginLink.Failure? = bytes.withUnsafeBufferPointer { bytes in
            var next: UnsafePointer<UInt8>? = bytes.baseAddress
            for place in changes.indices {
                changes[place].key = next
                changes[place].message = next?.advanced(by: Int(changes[place].key_size))
                next = next?.advanced(by: Int(changes[place].key_size + changes[place].message_size))
            }
            return link?.write(changes, id: id)
        }
        guard var failure else { return }
        if failure.isRefusal {
            failure.error.refusal = kept.text.refusal(of: range, in: rows, slice: slice, isTooLarge: false)
        } else {
            link = nil
        }
        throw failure.error
    }
}
