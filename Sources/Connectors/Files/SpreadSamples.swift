internal import Log

/// Helps a source that follows a growing file to tell an edit from a log rotation. In both cases the file's contents
/// are replaced. After a rotation the new contents must be read from the start, but after an edit that would append the
/// old records twice.
///
/// The samples are hashes of records at even distances in the old contents. They show whether the new contents have
/// most of the old records, however many lines were added, deleted or moved. ``FileText`` runs these comparisons.
struct SpreadSamples: Codable, Sendable, Equatable {
    private var hashes: [UInt32] = []
    /// The distance between two samples, in records.
    private var step: Int = 1

    /// About how many samples all files of a source may have together, because they are all stored with each append.
    private static let budget: Int = 512
    private static let countMin: Int = 32

    /// - Parameters:
    ///   - start: the number of the first of these records.
    ///   - fileCount: how many files the source follows.
    mutating func add(_ records: RecordSet, from start: Int, fileCount: Int) {
        var next: Int = hashes.count * step
        guard next < start + records.count else { return }
        Self.walk(records) { number, record in
            guard start + number == next else { return }
            hashes.append(Self.hash(record))
            thin(to: max(Self.budget / fileCount, Self.countMin))
            next = hashes.count * step
        }
    }

    /// Drops most samples of a file that is gone. The rest suffices to recognise a rotated copy of that file.
    mutating func thinForCopies() { thin(to: Self.countMin) }

    private mutating func thin(to countMax: Int) {
        while hashes.count > countMax {
            hashes = stride(from: 0, to: hashes.count, by: 2).map { hashes[$0] }
            step *= 2
        }
    }

    /// Whether each of these records that has a sample matches it. `start` is the number of the first record in its
    /// file.
    func fit(_ records: RecordSet, from start: Int) -> Bool {
        var fits: Bool = true
        Self.walk(records) { number, record in
            let (index, rest): (Int, Int) = (start + number).quotientAndRemainder(dividingBy: step)
            if rest == 0, index < hashes.count, hashes[index] != Self.hash(record) { fits = false }
        }
        return fits
    }

    /// Looks for the samples in a file's new contents, in any order.
    struct Search {
        private let samples: SpreadSamples
        /// The samples that were not found yet. Lines that repeat are left out, because other contents may have them by
        /// chance.
        private var missing: Set<UInt32>
        private var foundCount: Int = 0
        private var recordCount: Int = 0

        init(_ samples: SpreadSamples) {
            self.samples = samples
            let counts: [UInt32: Int] = Dictionary(samples.hashes.map { ($0, 1) }, uniquingKeysWith: +)
            missing = Set(counts.filter { $0.value == 1 }.keys)
        }

        /// Whether the new contents have more than half of the samples, and at least two.
        var hasMost: Bool { foundCount > max(1, samples.hashes.count / 2) }

        /// Whether more than half of the new records seem to be old ones, as after `grep`. At least three samples must
        /// have been found.
        var isMostlyOld: Bool { foundCount >= 3 && 2 * foundCount * samples.step > recordCount }

        mutating func look(in records: RecordSet) {
            recordCount += records.count
            SpreadSamples.walk(records) { _, record in
                if missing.remove(SpreadSamples.hash(record)) != nil { foundCount += 1 }
            }
        }
    }

    private static func hash(_ record: UnsafeRawBufferPointer) -> UInt32 {
        var mark = FileFingerprint()
        mark.add(record, .folded)
        return UInt32(truncatingIfNeeded: mark.hash)
    }

    private static func walk(_ records: RecordSet, _ visit: (Int, UnsafeRawBufferPointer) -> Void) {
        records.bytes.withUnsafeBytes { bytes in
            var start: Int = 0
            for (number, lengths) in records.lengths.enumerated() {
                let end: Int = start + Int(max(lengths.key, 0)) + Int(max(lengths.value, 0))
                visit(number, UnsafeRawBufferPointer(rebasing: bytes[start..<end]))
                start = end
            }
        }
    }
}
