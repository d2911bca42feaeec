/// Users sometimes must correct a table's past: delete wrong records, or retry records that were refused. But the log
/// that stores the records is append-only, and views must give the same rows whenever they are computed from it again.
///
/// So each correction is stored in the table's definition as an *amendment*. It lists the log offsets of the records
/// that no longer count (*void*) and of those that now count (*admitted*), and never holds the values of a row. This
/// file also adds amendments to a table, and merges old ones so that the definition stays small.
///
/// An amendment does not change whether any other record is accepted. A void record still moves the watermark (the
/// event time by which later records are judged late), and an admitted record never does.
package struct Amendment: Hashable, Sendable, Codable {
    package enum Kind: String, Hashable, Sendable, Codable {
        case delete, update, truncate, backfill, retry, correct, dismiss, erase
        /// Names no records. It only keeps the number of an undone amendment from being used again.
        case undo
        /// Names no records. It notes that the table's first rows were copied from ``Amendment/topic``.
        case copy
        /// The table's primary key was changed. Its rows were appended to the log again, and those records are
        /// admitted. The earlier records are no longer read, as after a `truncate`.
        case rekey
    }

    /// The amendment's number within its table, counted from 1.
    package var number: Int
    package var kind: Kind
    /// The records that give no row and do not count as open dead letters. After a `truncate`, they are not read at
    /// all.
    package var void: OffsetSet
    /// The records that count whatever their event time is, unless they are void. A replacement record counts only if
    /// it is listed here.
    package var admitted: OffsetSet
    /// The earliest event time of the admitted records. The watermark waits there until all of them are read.
    package var earliest: Int64?
    /// When it was made, in microseconds since 1970.
    package var time: Int64
    package var user: String?
    package var topic: String?
    /// Stores ``keyChange`` in an array of one element, which keeps it on the heap.
    var keyChanges: [KeyChange]?
    /// How many amendments were merged into this one. nil counts as 1, and also says that the table did not merge its
    /// old amendments when this one was made.
    package var count: Int?

    /// The most ranges of offsets in all amendments of a table, and the most amendments while they cannot be merged.
    package static let (rangesMax, countMax): (Int, Int) = (250_000, 1_000)
    /// How many of the newest amendments are never merged, so that they can be undone.
    package static let separateMax: Int = 100

    package var isMerged: Bool { count ?? 1 > 1 }

    package init(
        _ kind: Kind, void: OffsetSet = OffsetSet(), admitted: OffsetSet = OffsetSet(), earliest: Int64? = nil,
        time: Int64 = 0, user: String? = nil
    ) {
        (number, self.kind, self.void, self.admitted) = (0, kind, void, admitted)
        (self.earliest, self.time, self.user) = (earliest, time, user)
    }
}

extension TableSchema {
    /// The records that give no row.
    package var void: OffsetSet { OffsetSet(joining: (amendments ?? []).map(\.void)) }

    /// Returns the table with one more amendment, which gets the next number. If the amendment has a
    /// ``Amendment/count``, old amendments are merged.
    package func amended(by amendment: Amendment) -> TableSchema {
        var (table, new): (TableSchema, Amendment) = (self, amendment)
        new.number = (amendments?.last?.number ?? 0) + 1
        var earlier: [Amendment] = (amendments ?? []).filter { $0.kind != .undo }
        // An erasure is never undone. So one amendment can stand for all erasures, and their number needs no limit.
        if new.kind == .erase {
            new.void = OffsetSet(joining: [new.void] + earlier.filter { $0.kind == .erase }.map(\.void))
            earlier.removeAll {
                [.erase, .dismiss].contains($0.kind) && OffsetSet(joining: [new.void, $0.void]) == new.void
            }
        }
        if new.count != nil {
            let separate: Int = Amendment.separateMax - 1
            earlier = Amendment.merged(Array(earlier.dropLast(separate))) + earlier.suffix(separate)
        }
        table.amendments = earlier + [new]
        return table
    }
}

extension Amendment {
    /// The groups of kinds that have the same effect on reading, each with the number of amendments that remain after
    /// merging. In a replay, the watermark waits for all records that one amendment admits, so the kinds that admit
    /// records are not merged into a single amendment.
    private static let families: [(kinds: Set<Kind>, most: Int)] = [
        ([.truncate], 1), ([.dismiss], 1), ([.delete, .update, .backfill, .retry, .correct], 16),
    ]

    /// Merges the amendments into a few that give the same rows, in the same order. The neighbours with the lowest
    /// combined count are merged first.
    fileprivate static func merged(_ amendments: [Amendment]) -> [Amendment] {
        var all: [Amendment] = amendments
        for (kinds, most) in families {
            var family: [Amendment] = all.filter { kinds.contains($0.kind) }
            func count(_ place: Int) -> Int { (family[place - 1].count ?? 1) + (family[place].count ?? 1) }
            while family.count > most, let place: Int = (1..<family.count).min(by: { count($0) < count($1) }) {
                var both: Amendment = family[place]
                let earlier: Amendment = family[place - 1]
                both.count = count(place)
                both.void = OffsetSet(joining: [earlier.void, both.void])
                both.admitted = OffsetSet(joining: [earlier.admitted, both.admitted])
                both.earliest = [earlier.earliest, both.earliest].compactMap { $0 }.min()
                if both.user != earlier.user { both.user = nil }
                family.replaceSubrange(place - 1...place, with: [both])
            }
            all = all.filter { !kinds.contains($0.kind) } + family
        }
        return all.sorted { $0.number < $1.number }
    }
}

extension TableSchema {
    /// For each partition, the offset below which the table was truncated.
    package var truncatedBelow: [Int: Int64] {
        let last: Amendment? = amendments?.last { $0.kind == .truncate || $0.kind == .rekey }
        return last?.void.ranges.compactMapValues { $0.last?.upperBound } ?? [:]
    }
}
