internal import Dataflow
internal import Reading

/// A coarse index from event times to offsets, for one table in one partition. When only some hours of a view must be
/// computed again, the replay should not read the whole log. But records are not appended in the order of their event
/// times. So the map keeps the lowest and highest event time of each range of offsets (a *segment*), and the replay
/// skips the segments that cannot matter.
///
/// Whether a record is late depends on the times that its *origin*, such as its file, had reached before. Each segment
/// therefore also keeps these times, so that reading can resume at its start.
package struct TimeMap: Hashable, Sendable, Codable {
    /// Covers the records from `start` up to the next segment.
    private struct Segment: Hashable, Sendable, Codable {
        var start: Int64
        /// The event times of the origins before the segment's first record.
        var origins: Origins
        /// The lowest and highest event times of the accepted records. `least` exceeds `most` if there are none.
        var least: Int64 = .max
        var most: Int64 = .min
    }

    /// A range of records that need not be read, and the event times of the origins at its end.
    struct Gap {
        var offsets: Range<Int64>
        var origins: Origins
    }

    private var segments: [Segment]
    /// How many records a segment has at least.
    private var span: Int64 = 16

    private enum CodingKeys: String, CodingKey {
        case segments = "stretches"
        case span
    }

    /// Above `segmentsMax` segments, neighbours are merged in pairs. Above `originsMax` origins, no new segment begins.
    private static let segmentsMax: Int = 192
    private static let originsMax: Int = 32

    /// Unless it `knowsStart`, there were earlier records, and these may have any time.
    init(knowsStart: Bool) {
        segments = [Segment(start: 0, origins: Origins())]
        if !knowsStart { note((.min, .max), of: 0..<1) }
    }

    /// Notes that a batch begins at `offset`. It starts a new segment if the last one is long enough.
    mutating func begin(at offset: Int64, _ origins: Origins) {
        guard let last: Segment = segments.last, offset - last.start >= span, origins.count <= Self.originsMax else {
            return
        }
        segments.append(Segment(start: offset, origins: origins))
        guard segments.count > Self.segmentsMax else { return }
        segments = stride(from: 0, to: segments.count, by: 2).map { place in
            var joined: Segment = segments[place]
            let next: Segment = segments[min(place + 1, segments.count - 1)]
            (joined.least, joined.most) = (min(joined.least, next.least), max(joined.most, next.most))
            return joined
        }
        span = max(span, (offset - segments[1].start) / Int64(segments.count))
    }

    /// Records the lowest and highest event times of the records at `offsets`.
    mutating func note(_ times: (least: Int64, most: Int64), of offsets: Range<Int64>) {
        for place in segments.indices.reversed() where segments[place].start < offsets.upperBound {
            segments[place].least = min(segments[place].least, times.least)
            segments[place].most = max(segments[place].most, times.most)
            if segments[place].start <= offsets.lowerBound { break }
        }
    }

    /// Returns, in order, the ranges of records that have none of these times and do not overlap the `wanted` offsets.
    /// The last segment is never included, because it may still grow.
    func gaps(without times: Range<Int64>, or wanted: [Range<Int64>]) -> [Gap] {
        var gaps: [Gap] = []
        for (segment, next) in zip(segments, segments.dropFirst())
        where (segment.most < times.lowerBound || segment.least >= times.upperBound)
            && wanted.overlapping(segment.start..<next.start).isEmpty
        {
            let start: Int64 =
                gaps.last?.offsets.upperBound == segment.start ? gaps.removeLast().offsets.lowerBound : segment.start
            gaps.append(Gap(offsets: start..<next.start, origins: next.origins))
        }
        return gaps
    }
}
