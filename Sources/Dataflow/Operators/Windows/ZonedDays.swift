/// Finds the edges of a window frame such as `RANGE '1 day' PRECEDING`, whose offset counts days in a time zone, and no
/// months. Because of daylight saving time, such a day does not always have 24 hours. The type computes with the rows'
/// *places*, which are their times as 64-bit numbers.
final class ZonedDays {
    /// The offset as a difference of places, if each day had 24 hours.
    let step: Int64
    /// The true difference is never further from `step` than this.
    let spread: Int64
    private let length: Interval
    private let zone: TimeZone
    private let isDescending: Bool

    /// These places are finite times, and sums with them cannot overflow.
    static var places: Range<Int64> { -(1 << 62)..<1 << 62 }

    /// `length` is what is added to a row's time.
    init(_ length: Interval, in zone: TimeZone, step: Int64, isDescending: Bool) {
        self.step = step
        self.length = length
        self.zone = zone
        self.isDescending = isDescending
        spread = zone.spread
    }

    /// Two places that are close together have the same shift, unless the clocks change between them or their edges.
    private struct Shift: Equatable {
        let toEdge: Int64
        let toLocalTime: Int64
    }

    private func shift(at place: Int64) -> Shift {
        let time: Int64 = isDescending ? ~place : place
        guard let edge = zone.add(length, to: time), let local = zone.local(time) else {
            return Shift(toEdge: step, toLocalTime: 0)
        }
        return Shift(toEdge: isDescending ? time - edge : edge - time, toLocalTime: local - time)
    }

    /// Returns the place of the edge of a row's frame. When the clocks change, a day before a later time may be an
    /// earlier time. As in PostgreSQL, the edge never moves back: it stays at the edge of the last row before the
    /// change.
    func edge(of position: Int, in partition: WindowPartition) -> Int64 {
        var place: Int64 = partition.rows.entry(at: position).place
        var own: Shift = shift(at: place)
        var furthest: Int64 = place + own.toEdge
        let horizon: Int64 = place - 2 * spread
        while own != shift(at: horizon) {
            let first: Int = partition.rows.search(near: position) { other in
                other.place < horizon || (other.place < place && shift(at: other.place) != own)
            }
            guard first > 0, partition.rows.entry(at: first - 1).place >= horizon else { break }
            place = partition.rows.entry(at: first - 1).place
            own = shift(at: place)
            furthest = max(furthest, place + own.toEdge)
        }
        return furthest
    }

    /// Returns the last place whose edge may be kept from moving back by a row at `place`. nil if the clocks do not
    /// change there.
    func lastHeld(by place: Int64) -> Int64? {
        guard Self.places.contains(place) else { return nil }
        let last: Int64 = place + 2 * spread
        return shift(at: place) == shift(at: last) ? nil : last
    }
}
