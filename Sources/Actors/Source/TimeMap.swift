internal import Dataflow
internal import Reading

/// Where in a partition the event times of a table lie, roughly. With it, a replay of some hours reads only their
/// records, in whatever order and however late they were appended.
package struct TimeMap: Hashable, Sendable, Codable {
    /// The records up to the next stretch.
    private struct Stretch: Hashable, Sendable, Codable {
        var start: Int64
        /// What came of the records before it.
        var origins: Origins
        /// Of the accepted records. The first is greater if there are none.
        var least: Int64 = .max
        var most: Int64 = .min
    }

    /// Records that need not be read, and what has come of them and all before them.
    struct Gap {
        var offsets: Range<Int64>
        var origins: Origins
    }

    private var stretches: [Stretch]
    /// How many records a stretch has at least.
    private var span: Int64 = 16

    /// With more stretches, each two become one. With more origins, no new one begins.
    private static let (stretchesMax, originsMax): (Int, Int) = (192, 32)

    /// Unless it `knowsStart`, there were earlier records, and these may have any time.
    init(knowsStart: Bool) {
        stretches = [Stretch(start: 0, origins: Origins())]
        if !knowsStart { note((.min, .max), of: 0..<1) }
    }

    /// A batch begins.
    mutating func begin(at offset: Int64, _ origins: Origins) {
        guard let last: Stretch = stretches.last, offset - last.start >= span, origins.count <= Self.originsMax else {
            return
        }
        stretches.append(Stretch(start: offset, origins: origins))
        guard stretches.count > Self.stretchesMax else { return }
        stretches = stride(from: 0, to: stretches.count, by: 2).map { place in
            var joined: Stretch = stretches[place]
            let next: Stretch = stretches[min(place + 1, stretches.count - 1)]
            (joined.least, joined.most) = (min(joined.least, next.least), max(joined.most, next.most))
            return joined
        }
        span = max(span, (offset - stretches[1].start) / Int64(stretches.count))
    }

    /// These records have brought these times.
    mutating func note(_ times: (least: Int64, most: Int64), of offsets: Range<Int64>) {
        for place in stretches.indices.reversed() where stretches[place].start < offsets.upperBound {
            stretches[place].least = min(stretches[place].least, times.least)
            stretches[place].most = max(stretches[place].most, times.most)
            if stretches[place].start <= offsets.lowerBound { break }
        }
    }

    /// The records that have none of these times and are not `wanted`, in order. The last stretch may be growing.
    func gaps(without times: Range<Int64>, or wanted: [Range<Int64>]) -> [Gap] {
        var gaps: [Gap] = []
        for (stretch, next) in zip(stretches, stretches.dropFirst())
        where (stretch.most < times.lowerBound || stretch.least >= times.upperBound)
            && wanted.overlapping(stretch.start..<next.start).isEmpty
        {
            let start: Int64 =
                gaps.last?.offsets.upperBound == stretch.start ? gaps.removeLast().offsets.lowerBound : stretch.start
            gaps.append(Gap(offsets: start..<next.start, origins: next.origins))
        }
        return gaps
    }
}
