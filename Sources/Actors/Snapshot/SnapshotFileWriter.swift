internal import Log
package import Dataflow
internal import Glibc

/// Writes one file of a snapshot, the saved state from which a node restarts. ``SnapshotFile`` describes the format and
/// reads it. The caller adds blocks of rows, which are gathered into compressed frames, and then calls ``finish()``.
/// The file has a temporary name until it is complete and synced, so a reader never finds a partial file under the
/// final name.
package final class SnapshotFileWriter {
    private let path: String
    private let owner: SnapshotFile.Owner
    private let packs: Bool
    private let file: DurableFile<SnapshotError>
    private var blocks: [SnapshotFile.Block] = []
    /// How many bytes have been written.
    package private(set) var size = 0
    private var isFinished = false
    /// The frames that are still being filled, each with rows of one ``Key``.
    private var open: [(key: Key, bytes: [UInt8], vnodes: ClosedRange<Int>)] = []
    private var places: [Key: Int] = [:]
    private var openBytes = 0
    private var syncedSize = 0
    /// For each table, how many of its next frames get the lowest compression level.
    private var copiesLeft: [String: Int] = [:]

    struct Key: Hashable {
        var table: String
        var kind: StateBlock.Kind
        var list: Int
        /// The band of neighbouring vnodes (hash ranges of keys) that the rows belong to. Each band has frames of its
        /// own, so that a reader can skip the keys of other workers. nil for a mix.
        var band: Int?
        var hasText: Bool
    }

    /// A block as the file has it, before compression.
    struct Chunk {
        let key: Key
        let vnodes: ClosedRange<Int>
        var bytes: [UInt8] = []

        init(_ block: StateBlock, packs: Bool) {
            let band = block.vnodes.count > StateBlock.bandVNodes ? nil : block.vnodes.lowerBound
            let hasText = block.rows.columns.contains { $0.type.storage == .bytes && $0.type != .bytea }
            key = Key(table: block.table, kind: block.kind, list: block.list, band: band, hasText: hasText)
            vnodes = block.vnodes
            DeltaCodec.encode(block.rows, packs: packs, to: &bytes)
        }
    }

    /// A frame is written once it has `frameBytes` before compression. All are written once they total `openBytesMax`.
    private static let (frameBytes, openBytesMax) = (64 << 10, 4 << 20)
    /// If a frame of numbers shrinks by less than a quarter, this many more frames of its table are hardly compressed.
    private static let copies = 15
    /// Bytes go to the disk in steps of this size. The log's syncs may have to wait for such a step.
    private static let unsyncedBytesMax = 2 << 20

    package init(path: String, owner: SnapshotFile.Owner, packs: Bool = true) throws(SnapshotError) {
        (self.path, self.owner, self.packs) = (path, owner, packs)
        file = try DurableFile(Self.hidden(path), .truncating(mode: 0o600)) { failure in
            switch failure.step {
            case .write: SnapshotError(path, "cannot be written", failure.code)
            case .sync: SnapshotError(path, "cannot be synced", failure.code)
            case .rename: SnapshotError(path, "cannot get its name", failure.code)
            case .open, .openFolder, .syncFolder: SnapshotError(failure: failure)
            }
        }
        try write(SnapshotFile.magic)
    }

    deinit {
        if !isFinished { unlink(Self.hidden(path)) }
    }

    /// What the name of an unfinished file ends with.
    static let hiddenEnding = ".part"

    private static func hidden(_ path: String) -> String { path + hiddenEnding }

    package func add(_ block: StateBlock) throws(SnapshotError) { try add(Chunk(block, packs: packs)) }

    func add(_ block: Chunk) throws(SnapshotError) {
        let key = block.key
        let place = places[key] ?? open.count
        if place == open.count {
            open.append((key, [], block.vnodes))
            places[key] = place
        }
        let vnodes = open[place].vnodes
        open[place].vnodes =
            min(vnodes.lowerBound, block.vnodes.lowerBound)...max(vnodes.upperBound, block.vnodes.upperBound)
        open[place].bytes += block.bytes
        openBytes += block.bytes.count
        if openBytes > Self.openBytesMax { return try writeOpen() }
        guard open[place].bytes.count >= Self.frameBytes else { return }
        // The last open frame moves into the full frame's position.
        let full = open[place]
        open.swapAt(place, open.count - 1)
        open.removeLast()
        places[key] = nil
        if place < open.count { places[open[place].key] = place }
        try write(full)
    }

    private func write(_ rows: (key: Key, bytes: [UInt8], vnodes: ClosedRange<Int>)) throws(SnapshotError) {
        guard rows.bytes.count <= SnapshotFile.frameBytesMax else {
            throw SnapshotError(
                path,
                "cannot take \(rows.bytes.count) bytes of \(rows.key.table) in one block; the limit is \(SnapshotFile.frameBytesMax)"
            )
        }
        let frame = frame(rows.bytes, of: rows.key)
        blocks.append(
            SnapshotFile.Block(
                table: rows.key.table, kind: rows.key.kind, list: rows.key.list, vnodes: rows.vnodes, offset: size,
                length: frame.count, checksum: SnapshotFile.checksum(frame)))
        try write(frame)
        openBytes -= rows.bytes.count
        guard size - syncedSize >= Self.unsyncedBytesMax else { return }
        try file.syncData()
        syncedSize = size
    }

    private func frame(_ bytes: [UInt8], of key: Key) -> [UInt8] {
        guard packs, !key.hasText else { return SnapshotFile.frame(bytes, .text) }
        if let left = copiesLeft[key.table], left > 0 {
            copiesLeft[key.table] = left - 1
            return SnapshotFile.frame(bytes, .least)
        }
        let frame = SnapshotFile.frame(bytes, .numbers)
        if bytes.count >= Self.frameBytes, frame.count > bytes.count / 4 * 3 { copiesLeft[key.table] = Self.copies }
        return frame
    }

    private func writeOpen() throws(SnapshotError) {
        for rows in open { try write(rows) }
        (open, places) = ([], [:])
    }

    /// Writes the index, syncs the file and gives it its final name.
    package func finish() throws(SnapshotError) {
        try writeOpen()
        var bytes: [UInt8] = []
        for delta in SnapshotFile.index(owner, blocks) { DeltaCodec.encode(delta, to: &bytes) }
        let index = SnapshotFile.frame(bytes)
        let numbers = [UInt64(size), UInt64(index.count), UInt64(SnapshotFile.checksum(index))]
        try write(index)
        try write(numbers.withUnsafeBytes { Array($0) } + SnapshotFile.magic)
        try file.publish(as: path)
        isFinished = true
    }

    private func write(_ bytes: [UInt8]) throws(SnapshotError) {
        try file.write(bytes[...])
        size += bytes.count
    }
}

extension SnapshotError {
    init(failure: FileFailure) {
        let problem: String =
            switch failure.step {
            case .open: "cannot be made"
            case .write: "cannot be written"
            case .sync, .syncFolder: "cannot be synced"
            case .rename: "cannot get its name"
            case .openFolder: "cannot be opened"
            }
        self.init(failure.path, problem, failure.code)
    }
}
