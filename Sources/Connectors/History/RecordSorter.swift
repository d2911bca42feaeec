internal import Actors
internal import Glibc
internal import Log

/// An external merge sort, which puts the records of a source's history files in the order of their event times, in
/// little memory. Records with the same time keep their order.
///
/// It writes sorted *runs* to a temporary file, and then merges them. Add all records before taking the first.
final class RecordSorter {
    /// A record in a run is this header, its key and its value.
    private struct Header: BitwiseCopyable {
        let time: Int64
        let lengths: RecordSet.Lengths

        static let size: Int = MemoryLayout<Header>.size
        /// The size of the header, the key and the value together.
        var recordSize: Int { Self.size + Int(max(lengths.key, 0)) + Int(max(lengths.value, 0)) }
    }

    private struct Run {
        /// The part of the file that is not in the buffer yet.
        var unread: Range<Int>
        var buffer: [UInt8] = []
        /// Where the next record begins in the buffer.
        var position: Int = 0
    }

    private let file: ScratchFile
    private var fileSize: Int = 0
    private var runs: [Run] = []
    /// The records that are in no run yet, and where each lies among these bytes.
    private var unsorted: [UInt8] = []
    private var places: [(time: Int64, bytes: Range<Int>)] = []
    /// The time of each run's next record, the latest first. nil until the first record is taken.
    private var heads: [(time: Int64, run: Int)]?

    private static let runBytes: Int = 32 << 20
    private static let bufferBytes: Int = 32 << 10

    init() throws(ConnectorError) { file = try ScratchFile() }

    func add(key: UnsafeRawBufferPointer?, value: UnsafeRawBufferPointer?, time: Int64) {
        let start = unsorted.count
        let header = Header(time: time, lengths: .init(key: Int32(key?.count ?? -1), value: Int32(value?.count ?? -1)))
        withUnsafeBytes(of: header) { unsorted.append(contentsOf: $0) }
        if let key { unsorted.append(contentsOf: key) }
        if let value { unsorted.append(contentsOf: value) }
        places.append((time, start..<unsorted.count))
    }

    /// Frees the memory of the added records once they are many.
    func spillIfFull() throws(ConnectorError) {
        if unsorted.count >= Self.runBytes { try spill() }
    }

    private func spill() throws(ConnectorError) {
        guard !places.isEmpty else { return }
        places.sort { ($0.time, $0.bytes.lowerBound) < ($1.time, $1.bytes.lowerBound) }
        var sorted: [UInt8] = []
        sorted.reserveCapacity(unsorted.count)
        for place in places { sorted.append(contentsOf: unsorted[place.bytes]) }
        try file.write(sorted)
        runs.append(Run(unread: fileSize..<fileSize + sorted.count))
        fileSize += sorted.count
        unsorted = []
        places = []
    }

    /// The next records with their times, up to these limits. There are none at the end.
    func next(bytesMax: Int, countMax: Int = .max, before end: Int64? = nil) throws(ConnectorError) -> (
        records: RecordSet, times: [Int64]
    ) {
        if heads == nil {
            try spill()
            heads = []
            for run in runs.indices { try enqueue(run) }
        }
        var bytes: [UInt8] = []
        var lengths: [RecordSet.Lengths] = []
        var times: [Int64] = []
        while bytes.count < bytesMax, times.count < countMax, end == nil || heads?.last?.time ?? .max < end ?? .max,
            let run = heads?.popLast()?.run
        {
            let header = try header(in: run)
            try fill(run, toAtLeast: header.recordSize)
            let start = runs[run].position
            bytes.append(contentsOf: runs[run].buffer[start + Header.size..<start + header.recordSize])
            lengths.append(header.lengths)
            times.append(header.time)
            runs[run].position += header.recordSize
            try enqueue(run)
        }
        return (RecordSet(bytes: bytes, lengths: lengths), times)
    }

    /// Puts a run among the heads, unless it has no more records.
    private func enqueue(_ run: Int) throws(ConnectorError) {
        guard runs[run].position < runs[run].buffer.count || !runs[run].unread.isEmpty else {
            return runs[run] = Run(unread: 0..<0)
        }
        let head = (time: try header(in: run).time, run: run)
        var queue = heads.take() ?? []
        var low = 0
        var high = queue.count
        while low < high {
            let middle = (low + high) / 2
            if queue[middle] > head { low = middle + 1 } else { high = middle }
        }
        queue.insert(head, at: low)
        heads = queue
    }

    private func header(in run: Int) throws(ConnectorError) -> Header {
        try fill(run, toAtLeast: Header.size)
        let position = runs[run].position
        return runs[run].buffer.withUnsafeBytes { $0.loadUnaligned(fromByteOffset: position, as: Header.self) }
    }

    /// Makes sure that a run's buffer has so many bytes behind its position.
    private func fill(_ run: Int, toAtLeast count: Int) throws(ConnectorError) {
        guard runs[run].buffer.count - runs[run].position < count else { return }
        let part = runs[run].unread.prefix(max(count, Self.bufferBytes))
        var read = [UInt8](repeating: 0, count: part.count)
        guard pread(file.descriptor, &read, part.count, part.lowerBound) == part.count else {
            throw ConnectorError("cannot read a temporary file: \(String(cString: strerror(errno)))")
        }
        runs[run] = Run(
            unread: part.upperBound..<runs[run].unread.upperBound,
            buffer: runs[run].buffer[runs[run].position...] + read)
    }
}
