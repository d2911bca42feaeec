/// Many clients may subscribe to queries over the same table, such as `WHERE owner = 7` and `WHERE owner = 8`. When a
/// row changes, only the queries that have asked for that row need to be updated. This index, of one table or view,
/// finds these queries, and the search takes no longer when many unaffected queries exist.
///
/// Each query, called a *reader*, registers *probes* (``ShardProbe``), which describe the rows that it has asked for.
///
/// A probe is found by the hash of the values that it demands by equality. Among probes with equal values, an interval
/// tree finds it by its bounds for one further column.
package final class ProbeIndex<Reader: AnyObject> {
    /// One probe of one reader. Give it back to ``ProbeIndex/remove(_:)`` before the reader is released.
    package final class ListedProbe {
        fileprivate unowned let reader: Reader
        package let probe: ShardProbe
        /// The columns by which the probe is found, or nil if it covers all rows.
        fileprivate let shape: ProbeShape?
        fileprivate let hashes: [UInt64]

        fileprivate init(_ reader: Reader, _ probe: ShardProbe) {
            self.reader = reader
            self.probe = probe
            guard !probe.ranges.isEmpty || !probe.last.isEmpty else {
                shape = nil
                hashes = []
                return
            }
            // All columns with one value count, because any of them may be the one that tells the readers apart.
            let lists: [(column: Int, values: Column)] = probe.lists.filter { $0.values.count <= valuesMax }
            let several = lists.filter { $0.values.count > 1 }.max { $0.values.count < $1.values.count }
            let used = lists.filter { $0.values.count == 1 || $0.column == several?.column }
            let count: Int = several?.values.count ?? 1
            let columns: [Column] = used.map { $1.count == count ? $1 : $1.repeated(count) }
            let all: [UInt64] = ProbeIndex.hashes(of: columns, count: count)
            hashes = count == 1 ? all : Array(Set(all))
            let listed: [Int] = used.map(\.column)
            let bounded: Int? = Set(Array(probe.ranges.keys) + probe.last.prefix(1).map(\.key.column))
                .subtracting(listed).max { (probe.interval($0).boundCount, $1) < (probe.interval($1).boundCount, $0) }
            shape = ProbeShape(listed: listed, bounded: bounded)
        }

        package var relation: RelationID { probe.relation }
    }

    /// The columns by which probes are found: `listed` by the hash of their values, and `bounded` by an interval.
    fileprivate struct ProbeShape: Hashable {
        let listed: [Int]
        let bounded: Int?
    }

    /// The probes of one shape that name the same values.
    private struct ProbeBucket {
        /// The first few probes. Most buckets have no others, and an array takes less memory than the nodes of a tree.
        var first: [ListedProbe] = []
        var others: IntervalTree<ListedProbe> = IntervalTree()
    }

    /// A list with more values than this is found by its bounds.
    private static var valuesMax: Int { 10_001 }
    private static var firstProbesMax: Int { 8 }

    private var readingAll: [ObjectIdentifier: ListedProbe] = [:]
    /// The probes, by their shape and by the hash of the values of the listed columns.
    private var buckets: [ProbeShape: [UInt64: ProbeBucket]] = [:]

    package init() {}

    package func add(_ probe: ShardProbe, of reader: Reader) -> ListedProbe {
        let entry = ListedProbe(reader, probe)
        guard let shape: ProbeShape = entry.shape else {
            readingAll[ObjectIdentifier(entry)] = entry
            return entry
        }
        change(bucketsOf: entry, shape) { bucket in
            guard bucket.first.count == Self.firstProbesMax else { return bucket.first.append(entry) }
            bucket.others.insert(entry, probe.interval(shape.bounded))
        }
        return entry
    }

    package func remove(_ entry: ListedProbe) {
        guard let shape: ProbeShape = entry.shape else {
            readingAll[ObjectIdentifier(entry)] = nil
            return
        }
        change(bucketsOf: entry, shape) { bucket in
            if let place: Int = bucket.first.firstIndex(where: { $0 === entry }) {
                bucket.first.remove(at: place)
            } else {
                bucket.others.remove(entry, entry.probe.interval(shape.bounded))
            }
        }
    }

    private func change(bucketsOf entry: ListedProbe, _ shape: ProbeShape, _ body: (inout ProbeBucket) -> Void) {
        var own: [UInt64: ProbeBucket] = buckets.removeValue(forKey: shape) ?? [:]
        for hash in entry.hashes {
            var bucket: ProbeBucket = own.removeValue(forKey: hash) ?? ProbeBucket()
            body(&bucket)
            if !bucket.first.isEmpty || !bucket.others.isEmpty { own[hash] = bucket }
        }
        if !own.isEmpty { buckets[shape] = own }
    }

    /// Calls `visit` once for each reader that has asked for any of these rows, with those rows.
    package func forEachReader(of rows: Delta, _ visit: (Reader, Delta) -> Void) {
        guard rows.count > 0 else { return }
        var found: [ObjectIdentifier: (reader: Reader, rows: [Int32])] = [:]
        func test(_ entry: ListedProbe, _ row: Int) {
            let id = ObjectIdentifier(entry.reader)
            guard found[id]?.rows.last != Int32(row), entry.probe.covers(rows.columns, row: row) else { return }
            found[id, default: (entry.reader, [])].rows.append(Int32(row))
        }
        let shapes: [(hashes: [UInt64], bounded: Column?, buckets: [UInt64: ProbeBucket])] = buckets.map { shape, own in
            let hashes: [UInt64] = Self.hashes(of: shape.listed.map { rows.columns[$0] }, count: rows.count)
            return (hashes, shape.bounded.map { rows.columns[$0] }, own)
        }
        for row in 0..<rows.count {
            for shape in shapes {
                guard let bucket: ProbeBucket = shape.buckets[shape.hashes[row]] else { continue }
                for entry in bucket.first { test(entry, row) }
                bucket.others.forEach(containing: shape.bounded, row) { test($0, row) }
            }
        }
        var wantingAll: Set<ObjectIdentifier> = []
        for entry in readingAll.values where wantingAll.insert(ObjectIdentifier(entry.reader)).inserted {
            visit(entry.reader, rows)
        }
        for (id, (reader, numbers)) in found where !wantingAll.contains(id) {
            visit(reader, numbers.count == rows.count ? rows : numbers.withUnsafeBufferPointer { rows.gather($0) })
        }
    }

    private static func hashes(of columns: [Column], count: Int) -> [UInt64] {
        guard !columns.isEmpty else { return Array(repeating: 0, count: count) }
        let keys: EncodedKeys = KeyEncoder(types: columns.map(\.type), equality: .sql).encode(columns, count: count)
        return withExtendedLifetime(keys) { (0..<count).map { keys.hash(at: $0) } }
    }
}

extension ShardProbe {
    /// The values that covered rows can have in a column. Without a column, the interval contains all values.
    fileprivate func interval(_ column: Int?) -> ValueInterval {
        let range: ColumnRange? = column.flatMap { ranges[$0] }
        var interval = ValueInterval(low: range?.low?.value, high: range?.high?.value, hasNull: range == nil)
        if let (key, value) = last.first, key.column == column, !value.isNull(0) {
            if key.descending { interval.low = value } else { interval.high = value }
            interval.hasNull = interval.hasNull && key.nullsFirst
        }
        return interval
    }
}
