internal import Actors
internal import Dataflow
internal import FoundationEssentials
internal import Log
internal import Reading

/// How far a file source has read one of its files, so that it can continue after a restart. The positions of all files
/// are stored in the log together with the records that they cover.
///
/// A *followed* file is read as it grows, and may be renamed, rotated or edited meanwhile. So a position also has
/// hashes by which the source recognises the file's contents (its *text*) under any path.
struct FilePosition: Codable, Sendable, Equatable {
    var path: String
    var partition: Int
    /// How many bytes and records were read, and their hash.
    var mark = FileFingerprint()
    /// The mark's hash after the first record. nil if it was not kept.
    var first: UInt64?
    /// Hashes of a followed file's first and last records, or nil if they were not stored.
    var samples: RecordSamples?
    /// Hashes of records from all parts of a followed file, or nil if they were not stored.
    var spread: SpreadSamples?
    /// The number of the file's device, or 0 if it was not stored.
    var device: UInt64 = 0
    var inode: UInt64 = 0
    /// The file's layout, or nil if it has not been detected yet.
    var layout: InputLayout?
    /// Whether the file's text is no longer at its path. The position is kept so that a copy of the text is recognised.
    var isPast = false
    /// A hash of the option `path` that has matched the file, or nil if it was not stored.
    var pattern: UInt32?
    /// The path at which the text was found, once it has another.
    var firstPath: String?
    /// Whether the file is read by ``ReadingRules/exact``, which the hashes depend on. The value nil means no.
    var isExact: Bool?

    var id: FoundFile.ID {
        get { FoundFile.ID(device: device, inode: inode) }
        set { (device, inode) = (newValue.device, newValue.inode) }
    }

    init(path: String, partition: Int) {
        self.path = path
        self.partition = partition
    }

    /// Identifies the file as the *origin* of its records, the sequence within which their lateness is judged. A
    /// followed file is identified by its inode and first record, because its path gets other contents over time and
    /// its index in the list changes.
    func origin(at place: Int, isFollowed: Bool) -> Origin {
        isFollowed ? Origin(name: "\(inode) \(first ?? 0)") : Origin(id: UInt64(place + 1))
    }

    /// Returns the positions of the files that one task follows. A file's first record decides its task, because no
    /// rotation changes that record.
    static func followed(_ positions: [FilePosition], by share: TaskShare, partitionCount: Int) -> [FilePosition] {
        positions.compactMap { position in
            guard let first: UInt64 = position.first else { return nil }
            var own: FilePosition = position
            own.partition = partition(ofFirst: first, among: partitionCount)
            return share.has(own.partition) ? own : nil
        }
    }

    static func partition(ofFirst hash: UInt64, among count: Int) -> Int { Origin(id: hash).partition(among: count) }

    /// Encodes the positions for the log, as JSON. Tables of Dataprism's earliest versions keep the lines `partition
    /// bytes records hash path` instead, which older builds can read.
    static func encode(_ positions: [FilePosition], rules: ReadingRules) throws(ConnectorError) -> [UInt8] {
        if !rules.storesPositionsAsJSON {
            let lines = positions.filter { !$0.isPast }.map {
                "\($0.partition) \($0.mark.bytes) \($0.mark.records) \($0.mark.hash) \($0.path)"
            }
            return Array(lines.joined(separator: "\n").utf8)
        }
        do {
            return Array(try JSONEncoder().encode(positions))
        } catch {
            throw ConnectorError("the position cannot be written: \(error)", isFinal: true)
        }
    }

    static func decode(_ bytes: [UInt8]?) throws(ConnectorError) -> [FilePosition] {
        guard let bytes else { return [] }
        if bytes.first == UInt8(ascii: "[") {
            do {
                return try JSONDecoder().decode([FilePosition].self, from: Data(bytes))
            } catch {
                throw ConnectorError("the recorded position cannot be read: \(error)", isFinal: true)
            }
        }
        return try String(decoding: bytes, as: UTF8.self).split(separator: "\n").map { line throws(ConnectorError) in
            let fields = line.split(separator: " ", maxSplits: 4)
            guard fields.count == 5, let partition = Int(fields[0]), let bytes = Int64(fields[1]),
                let records = Int64(fields[2]), let hash = UInt64(fields[3])
            else { throw ConnectorError("the recorded position cannot be read: \(line)", isFinal: true) }
            var position = FilePosition(path: String(fields[4]), partition: partition)
            position.mark = FileFingerprint(bytes: bytes, records: records, hash: hash)
            return position
        }
    }
}

/// Hashes of the first and the last few records that were read from a file. When the file's contents are replaced, they
/// show whether the new contents are an edit of the old.
struct RecordSamples: Codable, Sendable, Equatable {
    private var first: [UInt64] = []
    private var last: [UInt64] = []

    private static let count = 4

    /// Returns the hashes by record number, given that `total` records were read. The result is empty if two hashes are
    /// equal, because where lines repeat, another text may have the same lines by chance.
    func byNumber(of total: Int) -> [Int: UInt64] {
        let pairs = Array(zip(0..., first)) + zip((total - last.count)..., last)
        let hashes = Dictionary(pairs) { $1 }
        return Set(hashes.values).count == hashes.count ? hashes : [:]
    }

    /// - Parameter start: the number of the first of these records.
    mutating func add(_ records: RecordSet, from start: Int) {
        let numbers = 0..<records.count
        if start == first.count { first += Self.hashes(of: records, numbers.prefix(Self.count - first.count)) }
        last = (last + Self.hashes(of: records, numbers.suffix(Self.count))).suffix(Self.count)
    }

    /// Whether these samples end with the same records as `other`, but begin with different ones.
    func isEnd(of other: RecordSamples) -> Bool {
        last.count == Self.count && last == other.last && first != other.first
    }

    func begin(like records: RecordSet) -> Bool {
        first.starts(with: Self.hashes(of: records, 0..<min(records.count, first.count)))
    }

    /// The hashes of records at the beginning or at the end of a set.
    static func hashes(of records: RecordSet, _ numbers: Range<Int>) -> [UInt64] {
        let sizes = records.lengths[numbers].map { Int(max($0.key, 0)) + Int(max($0.value, 0)) }
        var start = numbers.lowerBound == 0 ? 0 : records.bytes.count - sizes.reduce(0, +)
        return records.bytes.withUnsafeBytes { bytes in
            sizes.map { size in
                var mark = FileFingerprint()
                mark.add(UnsafeRawBufferPointer(rebasing: bytes[start..<start + size]), .folded)
                start += size
                return mark.hash
            }
        }
    }
}
