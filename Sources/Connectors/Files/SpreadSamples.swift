internal import Log

/// Hashes of records at even distances in a file. They show whether a new text has most of the old one's records, however
/// many lines were added or deleted.
struct SpreadSamples: Codable, Sendable, Equatable {
    private var hashes: [UInt32] = []
    /// The distance between two samples, in records.
    private var step: Int = 1

    private static let countMax = 32

    /// - Parameter start: the number of the first of these records.
    mutating func add(_ records: RecordSet, from start: Int) {
        var next: Int = hashes.count * step
        guard next < start + records.count else { return }
        Self.walk(records) { number, record in
            guard start + number == next else { return }
            hashes.append(Self.hash(record))
            if hashes.count > Self.countMax {
                hashes = stride(from: 0, to: hashes.count, by: 2).map { hashes[$0] }
                step *= 2
            }
            next = hashes.count * step
        }
    }

    /// Whether these records have the samples that belong in their places.
    func fit(_ records: RecordSet, from start: Int) -> Bool {
        var fits: Bool = true
        Self.walk(records) { number, record in
            let (index, rest): (Int, Int) = (start + number).quotientAndRemainder(dividingBy: step)
            if rest == 0, index < hashes.count, hashes[index] != Self.hash(record) { fits = false }
        }
        return fits
    }

    /// Looks for the samples in a new text.
    struct Search {
        private let hashes: [UInt32]
        /// The samples that were not found yet. Lines that repeat are left out: another text may have them by chance.
        private var missing: [UInt32]
        /// The samples that were found, in the new text's order: the index of each, and how many up to it have kept
        /// their order.
        private var found: [(index: Int, inOrder: Int)] = []

        init(_ samples: SpreadSamples) {
            hashes = samples.hashes
            missing = samples.hashes.filter { hash in samples.hashes.count { $0 == hash } == 1 }
        }

        /// Whether the text has more than half of the samples in their order, and at least three.
        var hasMost: Bool { found.contains { $0.inOrder > max(2, hashes.count / 2) } }

        mutating func look(in records: RecordSet) {
            SpreadSamples.walk(records) { _, record in
                let hash: UInt32 = SpreadSamples.hash(record)
                guard let place = missing.firstIndex(of: hash), let index = hashes.firstIndex(of: hash) else { return }
                missing.remove(at: place)
                let before: Int = found.filter { $0.index < index }.map(\.inOrder).max() ?? 0
                found.append((index, before + 1))
            }
        }
    }

    private static func hash(_ record: UnsafeRawBufferPointer) -> UInt32 {
        var mark = FileMark()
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
