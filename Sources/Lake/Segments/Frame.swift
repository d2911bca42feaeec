internal import CZstd
internal import Log

/// The archive stores a table's old records as rows of Parquet files. To compute views from the archive as from the
/// log, Dataprism needs more than the rows: the records' offsets and append times, the *marks* in their keys (notes on
/// the sender and its progress in time), and the original bytes of records that no row describes fully, such as
/// rejected ones. A *frame* holds these facts for one group of records, as runs of similar records.
///
/// This file defines the frame and its compressed encoding, which is a stored format, and has a small wrapper of zstd.
struct Frame: Sendable {
    enum Kind: Int32, BitwiseCopyable {
        /// Each record is one row of the file, which says all about it.
        case plain
        /// The record has a row that does not describe it fully, such as a deletion. The frame holds the record.
        case shown
        /// The record has no row, because it was rejected (a dead letter), was cancelled, or has only marks. The frame
        /// holds the record.
        case hidden
    }

    /// Consecutive records of one kind, append time and mark.
    struct Run {
        let offset: Int64
        var count: Int = 1
        let time: Int64
        let kind: Kind
        /// A range of ``Frame/bytes``. For plain records it has the key with their marks, and for other kinds the
        /// records themselves.
        var bytes: Range<Int>
        /// How many records, rows and whole records come before it.
        var before: (records: Int, rows: Int, whole: Int) = (0, 0, 0)

        var end: Int64 { offset + Int64(count) }
    }

    var runs: [Run] = []
    var bytes: [UInt8] = []
    /// The lengths of the records that the frame holds whole.
    var lengths: [RecordSet.Lengths] = []
    /// The position of each record in the request that brought it. It is empty if no record's position is known.
    var places: [Int32] = []

    private static let runWords: Int = 5

    var packed: [UInt8] {
        var words: [Int64] = [runs.count, lengths.count, places.count].map { Int64($0) }
        var (offset, time): (Int64, Int64) = (0, 0)
        for run in runs {
            words += [
                run.offset - offset, Int64(run.count), run.time &- time, Int64(run.kind.rawValue),
                Int64(run.bytes.count),
            ]
            (offset, time) = (run.end, run.time)
        }
        var all: [UInt8] = words.withUnsafeBytes { Array($0) }
        lengths.withUnsafeBytes { all += $0 }
        places.withUnsafeBytes { all += $0 }
        return Zstd.pack(all + bytes)
    }
}

extension Frame {
    /// Decodes a frame. The caller must have checked the hash of the bytes.
    init(packed: ArraySlice<UInt8>) throws {
        self.init()
        let all: [UInt8] = try Zstd.unpack(packed)
        var position: Int = 0
        func take<Value: BitwiseCopyable>(_ count: Int64) -> [Value] {
            let start: Int = exchange(&position, with: position + Int(count) * MemoryLayout<Value>.stride)
            return all[start..<position].withUnsafeBytes { Array($0.bindMemory(to: Value.self)) }
        }
        let counts: [Int64] = take(3)
        let words: [Int64] = take(counts[0] * Int64(Self.runWords))
        lengths = take(counts[1])
        places = take(counts[2])
        bytes = Array(all[position...])
        var last: Run = Run(offset: 0, count: 0, time: 0, kind: .plain, bytes: 0..<0)
        for at in stride(from: 0, to: words.count, by: Self.runWords) {
            var before: (records: Int, rows: Int, whole: Int) = last.before
            before.records += last.count
            if last.kind != .hidden { before.rows += last.count }
            if last.kind != .plain { before.whole += last.count }
            last = Run(
                offset: last.end + words[at], count: Int(words[at + 1]), time: last.time &+ words[at + 2],
                kind: Kind(rawValue: Int32(words[at + 3])) ?? .hidden,
                bytes: last.bytes.upperBound..<last.bytes.upperBound + Int(words[at + 4]), before: before)
            runs.append(last)
        }
    }
}

enum Zstd {
    static func pack(_ bytes: [UInt8]) -> [UInt8] {
        Array(unsafeUninitializedCapacity: ZSTD_compressBound(bytes.count)) { target, count in
            count = ZSTD_compress(target.baseAddress, target.count, bytes, bytes.count, 1)
            precondition(ZSTD_isError(count) == 0, "zstd cannot compress \(bytes.count) bytes")
        }
    }

    static func unpack(_ bytes: ArraySlice<UInt8>) throws -> [UInt8] {
        try bytes.withUnsafeBytes { raw in
            let size: Int = Int(Int32(exactly: ZSTD_getFrameContentSize(raw.baseAddress, raw.count)) ?? 0)
            return try Array(unsafeUninitializedCapacity: size) { target, count in
                guard ZSTD_decompress(target.baseAddress, size, raw.baseAddress, raw.count) == size else {
                    throw LakeError(.lasting, "a part of it cannot be unpacked")
                }
                count = size
            }
        }
    }
}

extension RecordSet.Lengths {
    var total: Int { Int(max(key, 0)) + Int(max(value, 0)) }
}
