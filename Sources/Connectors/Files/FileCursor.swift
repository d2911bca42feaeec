internal import Actors
internal import CXXHash
internal import Dataflow
internal import Glibc
internal import Log
internal import Reading

// Cuts a file into records for the file, bucket and API sources. `FileCursor` does the reading, and keeps a
// `FileFingerprint` (called its *mark*) of everything read so far, so that a source can continue after a restart and
// notice a file that has changed.

/// A fingerprint of the part of a file that was read. After a restart, it shows whether the file is still the same.
package struct FileFingerprint: Hashable, Sendable, Codable {
    /// Decompressed bytes up to the end of the last record.
    package var bytes: Int64 = 0
    package var records: Int64 = 0
    /// The hash of these bytes (``FileFingerprint/Hashing``).
    package var hash: UInt64 = 0

    package init() {}

    package init(bytes: Int64, records: Int64, hash: UInt64) {
        self.bytes = bytes
        self.records = records
        self.hash = hash
    }

    /// The ways to extend the hash with each record. Both are stored formats.
    enum Hashing {
        /// The hash is computed with ``FileFingerprint/mix(_:)``.
        case folded
        /// The record's XXH3 is folded in, which is quicker.
        case xxh3
    }

    /// Counts one record's bytes, with its line end.
    @inline(__always)
    mutating func add(_ record: UnsafeRawBufferPointer, _ hashing: Hashing?) {
        switch hashing {
        case .folded: mix(record)
        case .xxh3: hash = Self.fold(hash ^ xxh3_inline(record.baseAddress, record.count))
        case nil: break
        }
        bytes += Int64(record.count)
        records += 1
    }

    /// Multiplies and folds words of eight bytes, padded with zeros. This is a stored format.
    @inline(__always)
    private mutating func mix(_ record: UnsafeRawBufferPointer) {
        var state = hash ^ UInt64(record.count) &* 0x9E37_79B9_7F4A_7C15
        var position = 0
        while position + 8 <= record.count {
            state = Self.fold(state ^ record.loadUnaligned(fromByteOffset: position, as: UInt64.self))
            position += 8
        }
        if position < record.count {
            var word: UInt64 = 0
            if position > 0 {
                word = record.loadUnaligned(fromByteOffset: record.count - 8, as: UInt64.self)
                word &>>= UInt64(8 * (position + 8 - record.count))
            } else {
                for index in 0..<record.count { word |= UInt64(record[index]) << UInt64(8 * index) }
            }
            state = Self.fold(state ^ word)
        }
        hash = state
    }

    @inline(__always)
    private static func fold(_ value: UInt64) -> UInt64 {
        let product = value.multipliedFullWidth(by: 0xA076_1D64_78BD_642F)
        return product.high ^ product.low
    }
}

/// Reads the records of one file in order, according to its *layout*, such as the delimiter and the header lines that
/// were detected.
///
/// Empty lines and lines above the data are not records. In a *followed* file, which may still grow, a last line is
/// read only once it has a line end. In other files, it is a record without one. Use a cursor from one thread only.
final class FileCursor {
    private let stream: FileStream
    private let reader: any RecordReader
    private let input: FormatInput
    private let isFollowed: Bool
    /// How the mark's hash is kept up to date, or nil for a reader that needs no hash because a ``FileIndex`` computes
    /// it.
    let hashing: FileFingerprint.Hashing?
    /// How many records at the start are not data.
    private var toSkip: Int
    private(set) var mark: FileFingerprint
    /// Bytes that were read but not returned yet.
    private var pending: [UInt8] = []
    private var pendingUsed = 0
    private(set) var isAtEnd = false
    /// The last record that the reader has converted, as the file has it.
    private var lastRecord: [UInt8] = []
    /// How many reads in a row have found nothing new.
    private var idleReads = 0
    /// Whether the text between two JSON documents is hashed with the second document. Otherwise the hash depends on
    /// when the file is read.
    private let joinsGaps: Bool
    /// Whether the pending bytes are only such a text.
    private var isInGap: Bool = false

    static let recordsPerRead: Int64 = 50_000

    /// How many bytes are read at once. They stay in the CPU's cache until they are taken.
    private static let chunkBytes = 192 << 10
    /// A record without an end within this many bytes stops the file.
    private static let recordBytesMax = 64 << 20

    /// Starts at `mark`, which must belong to the same file. It must be 0 if the file is not seekable.
    init(
        path: String, of files: TableFiles, _ layout: InputLayout, isFollowed: Bool, hashing: FileFingerprint.Hashing?,
        from mark: FileFingerprint = FileFingerprint()
    ) throws(ConnectorError) {
        stream = try FileStream(path: path, in: files.folders, files.reading, isWatched: hashing != nil)
        input = FormatInput(files.schema, layout: layout)
        reader = layout.addingFolderValues(to: files.format.reader(input))
        joinsGaps = layout.shape == .documents && files.schema.rules.joinsGapsBetweenDocuments
        self.isFollowed = isFollowed
        self.hashing = hashing
        self.mark = mark
        toSkip = mark.bytes == 0 ? layout.skipped : 0
        if mark.bytes > 0 { try stream.seek(to: mark.bytes) }
    }

    /// Whether text is left behind the last record.
    var hasRest: Bool { !isInGap && pending[pendingUsed...].contains { $0 > 0x20 } }

    /// Whether the last line has lacked its line end for about five seconds. It is true for one read only.
    var isStuckInLine: Bool { idleReads == 50 && hasRest }

    /// What the user should know if the file ends here.
    var noteOnLastRecord: String? { lastRecord.withUnsafeBytes { reader.note(onLast: $0) } }

    /// The notes of the file's layout, followed by ``noteOnLastRecord``.
    var notes: [String] { (input.layout?.notes ?? []) + [noteOnLastRecord].compactMap(\.self) }

    var isSeekable: Bool { stream.isSeekable }

    var isDeleted: Bool { stream.isDeleted }

    /// Checks that the file still holds what was read (``FileStream/checkUnchanged()``). For cursors that hash.
    func checkUnchanged() throws(ConnectorError) { try stream.checkUnchanged() }

    func isUnchanged() throws(ConnectorError) -> Bool { try stream.isUnchanged() }

    /// Reads up to about `bytesMax` bytes or `recordsMax` records, and returns the records if `collecting`. Returns no
    /// records at the present end of the file. The first record gets `key` as its key, unless it is a deletion.
    func read(bytesMax: Int, recordsMax: Int64, collecting: Bool, key: [UInt8] = []) throws(ConnectorError) -> RecordSet
    {
        var builder = RecordBuilder(input)
        var lengths: [RecordSet.Lengths] = []
        if collecting { builder.bytes.reserveCapacity(min(bytesMax, 8 << 20) + Self.chunkBytes) }
        builder.bytes += key
        let start = mark
        let limit = start.records + recordsMax
        while mark.records < limit && mark.bytes - start.bytes < Int64(bytesMax) {
            if take(limit, isLast: false, collecting, &builder, &lengths) { continue }
            let isMore = try fill()
            idleReads = isMore ? 0 : idleReads + 1
            if !isMore {
                isAtEnd = true
                guard isFollowed || stream.isWhole else {
                    let place: String = stream.unpacker == nil ? "within its compressed data" : "too early"
                    throw ConnectorError(
                        "\"\(stream.path)\" ends \(place), after \(mark.records) records",
                        isFinal: true)
                }
                if !isFollowed { _ = take(limit, isLast: true, collecting, &builder, &lengths) }
                break
            }
            isAtEnd = false
        }
        if !key.isEmpty, lengths.first?.value ?? -1 >= 0 {
            lengths[0].key = Int32(key.count)
        } else {
            builder.bytes.removeFirst(key.count)
        }
        return RecordSet(bytes: builder.bytes, lengths: lengths)
    }

    /// The next records, as many as one batch should have.
    func next(key: [UInt8] = []) throws(ConnectorError) -> RecordSet {
        try read(bytesMax: 2 << 20, recordsMax: Self.recordsPerRead, collecting: true, key: key)
    }

    /// Reads up to this number of records, or to the present end.
    func pass(records: Int64) throws(ConnectorError) {
        while mark.records < records {
            let before: Int64 = mark.records
            _ = try read(bytesMax: 4 << 20, recordsMax: records - before, collecting: false)
            if mark.records == before, isAtEnd { return }
        }
    }

    enum Comparison { case same, shorter, different }

    /// Reads up to an earlier mark, and tells whether the file has what was read then.
    func pass(to earlier: FileFingerprint) throws(ConnectorError) -> Comparison {
        guard earlier.records > 0 else { return .same }
        try pass(records: earlier.records)
        guard mark.records == earlier.records else { return .shorter }
        // The mark may also cover blank lines behind its last record.
        while mark.bytes < earlier.bytes {
            let wanted: Int = Int(earlier.bytes - mark.bytes)
            if pending.count - pendingUsed < min(wanted, Self.chunkBytes), try fill() { continue }
            let isBlank: Bool = pending.withUnsafeBytes { all in
                let text: UnsafeRawBufferPointer = .init(rebasing: all.prefix(pendingUsed + wanted))
                guard let chunk = reader.next(in: text, from: pendingUsed, isLast: true), chunk.record.isEmpty else {
                    return false
                }
                mark.add(UnsafeRawBufferPointer(rebasing: text[pendingUsed..<chunk.end]), hashing)
                mark.records -= 1
                pendingUsed = chunk.end
                return true
            }
            guard isBlank else { return pendingUsed == pending.count ? .shorter : .different }
        }
        return mark.hash == earlier.hash ? .same : .different
    }

    /// Takes the complete records of the pending bytes. Returns whether a limit was reached first.
    ///
    /// - Parameter isLast: whether the last record needs no line end.
    private func take(
        _ limit: Int64, isLast: Bool, _ collecting: Bool, _ builder: inout RecordBuilder,
        _ lengths: inout [RecordSet.Lengths]
    ) -> Bool {
        var isLimited = false
        let (reader, keepsObjects) = (reader, reader.keepsObjectLines)
        pending.withUnsafeBytes { all in
            var last: UnsafeRawBufferPointer?
            defer { if let last { lastRecord = Array(last) } }
            while pendingUsed < all.count {
                if keepsObjects, toSkip == 0 { takeObjects(all, limit, collecting, &builder.bytes, &lengths) }
                guard pendingUsed < all.count else { return }
                if mark.records >= limit {
                    isLimited = true
                    return
                }
                let next: RecordCutter.Chunk? = reader.next(in: all, from: pendingUsed, isLast: isLast)
                if joinsGaps { isInGap = next?.record.isEmpty == true && next?.end == all.count }
                guard let chunk = next, !isInGap else { return }
                mark.add(UnsafeRawBufferPointer(rebasing: all[pendingUsed..<chunk.end]), hashing)
                pendingUsed = chunk.end
                guard !chunk.record.isEmpty, toSkip == 0 else {
                    mark.records -= 1
                    if !chunk.record.isEmpty { toSkip -= 1 }
                    continue
                }
                guard collecting else { continue }
                last = chunk.record
                let before = builder.bytes.count
                let outcome = reader.read(chunk.record, key: nil, into: &builder)
                lengths.append(RecordSet.Lengths(outcome, bytes: builder.bytes.count - before))
            }
        }
        return isLimited
    }

    /// A fast path for JSON lines: takes complete lines as long as they begin with a brace. The log holds them as they
    /// are.
    private func takeObjects(
        _ all: UnsafeRawBufferPointer, _ limit: Int64, _ collecting: Bool, _ bytes: inout [UInt8],
        _ lengths: inout [RecordSet.Lengths]
    ) {
        guard let base: UnsafeRawPointer = all.baseAddress else { return }
        let hashing: FileFingerprint.Hashing? = hashing
        var position: Int = pendingUsed
        var mark: FileFingerprint = mark
        let room: Int = collecting ? all.count - position : 0
        bytes.append(addingCapacity: room) { output in
            output.withUnsafeMutableBufferPointer { target, used in
                while position < all.count, mark.records < limit, all[position] == UInt8(ascii: "{"),
                    let found: UnsafeMutableRawPointer = memchr(base + position, 0x0A, all.count &- position)
                {
                    let size: Int = UnsafeRawPointer(found) - (base + position)
                    mark.add(UnsafeRawBufferPointer(start: base + position, count: size &+ 1), hashing)
                    if collecting {
                        let length: Int = all[position &+ size &- 1] == 0x0D ? size &- 1 : size
                        memcpy(target.baseAddress.unsafelyUnwrapped + used, base + position, length)
                        used &+= length
                        lengths.append(RecordSet.Lengths(key: -1, value: Int32(truncatingIfNeeded: length)))
                    }
                    position &+= size &+ 1
                }
            }
        }
        (pendingUsed, self.mark) = (position, mark)
    }

    /// Reads more of the file after the pending bytes. Returns false if there is no more.
    private func fill() throws(ConnectorError) -> Bool {
        guard pending.count - pendingUsed <= Self.recordBytesMax else {
            throw ConnectorError(
                "\"\(stream.path)\" has no line end within \(Self.recordBytesMax) bytes after byte \(mark.bytes)",
                isFinal: true)
        }
        // The room of a very long record is not kept.
        if pending.capacity > 8 * Self.chunkBytes {
            pending = pending.withUnsafeBufferPointer { Array($0[pendingUsed...]) }
        } else {
            pending.removeFirst(pendingUsed)
        }
        pendingUsed = 0
        var outcome: Result<Int, ConnectorError> = .success(0)
        pending.append(addingCapacity: max(Self.chunkBytes, pending.count)) { output in
            output.withUnsafeMutableBufferPointer { space, used in
                outcome = Result { () throws(ConnectorError) in
                    try stream.read(into: UnsafeMutableRawBufferPointer(space))
                }
                if case .success(let count) = outcome { used = count }
            }
        }
        // The buffer is released, because many files may be waiting at their end.
        if pending.isEmpty { pending = [] }
        return try outcome.get() > 0
    }
}
