internal import Actors
internal import Log
internal import Reading

/// Compares a file's contents (its *text*) with what a source has read before. ``FileSet`` uses these tests to tell a
/// rotated copy or an edited file, whose records would come twice, from a file with new records. A *former* text is no
/// longer on disk, and is known only by the sampled hashes in its ``FilePosition``.
struct FileText {
    let path: String
    let files: TableFiles
    let layout: InputLayout
    var isFollowed: Bool = true

    func open() throws(ConnectorError) -> FileCursor {
        try FileCursor(path: path, of: files, layout, isFollowed: isFollowed, hashing: .folded)
    }

    /// The hash up to the end of the first record. nil if there is none yet.
    func first() throws(ConnectorError) -> UInt64? {
        let cursor: FileCursor = try open()
        try cursor.pass(records: 1)
        return cursor.mark.records == 1 ? cursor.mark.hash : nil
    }

    /// Whether the other file begins with all records of this file.
    func isBeginning(of other: FileText) throws(ConnectorError) -> Bool {
        let cursor: FileCursor = try open()
        try cursor.pass(records: .max)
        return try other.open().pass(to: cursor.mark) == .same
    }

    /// Returns whether this text is the beginning of a longer former text, of which only samples are left.
    func isBeginning(of former: FilePosition) throws(ConnectorError) -> Bool {
        guard let samples: RecordSamples = former.samples, let spread: SpreadSamples = former.spread else {
            return false
        }
        let cursor: FileCursor = try open()
        while !cursor.isAtEnd {
            let start = Int(cursor.mark.records)
            let records: RecordSet = try cursor.next()
            guard start > 0 || samples.begin(like: records), spread.fit(records, from: start) else { return false }
        }
        return true
    }

    /// Whether this file has a former text's first and last records in their places.
    func hasEnds(of former: FilePosition) throws(ConnectorError) -> Bool {
        guard let samples = former.samples?.byNumber(of: Int(former.mark.records)), samples.count > 1 else {
            return false
        }
        let cursor = try open()
        // A line may have been added or deleted before a sample.
        let shifts = [0, -1, 1]
        var found: [Int: UInt64] = [:]
        for number in Set(samples.keys.flatMap { number in shifts.map { number + $0 } }).sorted() where number >= 0 {
            try cursor.pass(records: Int64(number))
            guard cursor.mark.records == number else { break }
            let record = try cursor.read(bytesMax: 64 << 10, recordsMax: 1, collecting: true)
            found[number] = RecordSamples.hashes(of: record, 0..<record.count).first
        }
        let same = shifts.map { shift in samples.count { found[$0] == $1 || found[$0 + shift] == $1 } }.max() ?? 0
        return samples.count - same <= max(1, samples.count / 4)
            && (same > 1 || cursor.mark.records >= former.mark.records)
    }

    /// Whether this file ends with a former text's last records and begins with other records, as after `tail`.
    func isEnd(of former: FilePosition) throws(ConnectorError) -> Bool {
        guard let samples: RecordSamples = former.samples, !samples.byNumber(of: Int(former.mark.records)).isEmpty
        else {
            return false
        }
        let cursor: FileCursor = try open()
        var own = RecordSamples()
        while !cursor.isAtEnd, cursor.mark.records < former.mark.records {
            let start = Int(cursor.mark.records)
            own.add(try cursor.next(), from: start)
        }
        return cursor.isAtEnd && own.isEnd(of: samples)
    }

    /// Whether this file has most of a former text's records in any order, or consists mostly of such records.
    func hasMost(of former: FilePosition) throws(ConnectorError) -> Bool {
        guard let spread = former.spread else { return false }
        var search = SpreadSamples.Search(spread)
        let cursor = try open()
        while !search.hasMost, !cursor.isAtEnd,
            cursor.mark.records < 2 * former.mark.records + FileCursor.recordsPerRead
        {
            search.look(
                in: try cursor.next())
        }
        return search.hasMost || cursor.isAtEnd && search.isMostlyOld
    }
}
