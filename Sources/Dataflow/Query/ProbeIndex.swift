/// Finds the readers whose probes cover changed rows of one relation. That takes as long with many other readers as with none.
///
/// A probe is found by the hash of the values that it names, or else by the bounds of one column.
package final class ProbeIndex<Reader: AnyObject> {
    /// One probe of one reader. Give it back to ``ProbeIndex/remove(_:)`` before the reader is released.
    package final class ListedProbe {
        fileprivate enum ListingPlace {
            case all
            case keys(columns: [Int], hashes: [UInt64])
            case bounds(column: Int, IntervalTree<ListedProbe>.ValueInterval)
            case unlisted
        }

        fileprivate unowned let reader: Reader
        package let probe: ShardProbe
        fileprivate let place: ListingPlace

        fileprivate init(_ reader: Reader, _ probe: ShardProbe, _ place: ListingPlace) {
            self.reader = reader
            self.probe = probe
            self.place = place
        }

        package var relation: RelationID { probe.relation }
    }

    /// A longer list of values is found by its bounds.
    private static var valuesMax: Int { 10_001 }

    private var readingAll: [ObjectIdentifier: ListedProbe] = [:]
    /// By the columns that have values, and then by the hash of these.
    private var byKeys: [[Int]: [UInt64: [ListedProbe]]] = [:]
    private var byBounds: [Int: IntervalTree<ListedProbe>] = [:]
    /// Probes that neither values nor bounds can find.
    private var unlisted: [ObjectIdentifier: ListedProbe] = [:]

    package init() {}

    package func add(_ probe: ShardProbe, of reader: Reader) -> ListedProbe {
        let entry = ListedProbe(reader, probe, Self.place(of: probe))
        switch entry.place {
        case .all: readingAll[ObjectIdentifier(entry)] = entry
        case .unlisted: unlisted[ObjectIdentifier(entry)] = entry
        case .keys(let columns, let hashes):
            for hash in hashes { byKeys[columns, default: [:]][hash, default: []].append(entry) }
        case .bounds(let column, let interval): byBounds[column, default: IntervalTree()].insert(entry, interval)
        }
        return entry
    }

    package func remove(_ entry: ListedProbe) {
        switch entry.place {
        case .all: readingAll[ObjectIdentifier(entry)] = nil
        case .unlisted: unlisted[ObjectIdentifier(entry)] = nil
        case .keys(let columns, let hashes):
            for hash in hashes {
                byKeys[columns]?[hash]?.removeAll { $0 === entry }
                if byKeys[columns]?[hash]?.isEmpty == true { byKeys[columns]?[hash] = nil }
            }
            if byKeys[columns]?.isEmpty == true { byKeys[columns] = nil }
        case .bounds(let column, let interval):
            byBounds[column]?.remove(entry, interval)
            if byBounds[column]?.isEmpty == true { byBounds[column] = nil }
        }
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
        let keyed: [(hashes: [UInt64], entries: [UInt64: [ListedProbe]])] = byKeys.map { columns, entries in
            (Self.hashes(of: columns.map { rows.columns[$0] }, count: rows.count), entries)
        }
        for row in 0..<(keyed.isEmpty && byBounds.isEmpty && unlisted.isEmpty ? 0 : rows.count) {
            for (hashes, entries) in keyed { for entry in entries[hashes[row]] ?? [] { test(entry, row) } }
            for (column, tree) in byBounds { tree.forEach(containing: rows.columns[column], row) { test($0, row) } }
            for entry in unlisted.values { test(entry, row) }
        }
        var wantingAll: Set<ObjectIdentifier> = []
        for entry in readingAll.values where wantingAll.insert(ObjectIdentifier(entry.reader)).inserted {
            visit(entry.reader, rows)
        }
        for (id, (reader, numbers)) in found where !wantingAll.contains(id) {
            visit(reader, numbers.count == rows.count ? rows : numbers.withUnsafeBufferPointer { rows.gather($0) })
        }
    }

    private static func place(of probe: ShardProbe) -> ListedProbe.ListingPlace {
        guard !probe.ranges.isEmpty || !probe.last.isEmpty else { return .all }
        // All columns with one value count, because any of them may be the one that tells the readers apart.
        let lists: [(column: Int, values: Column)] = probe.lists.filter { $0.values.count <= valuesMax }
        let several = lists.filter { $0.values.count > 1 }.max { $0.values.count < $1.values.count }
        let used = lists.filter { $0.values.count == 1 || $0.column == several?.column }
        if !used.isEmpty {
            let count: Int = several?.values.count ?? 1
            let columns: [Column] = used.map { _, values in
                values.count == count ? values : .repeating(values.datum(at: 0), type: values.type, count: count)
            }
            return .keys(columns: used.map(\.column), hashes: Array(Set(hashes(of: columns, count: count))))
        }
        var intervals: [Int: IntervalTree<ListedProbe>.ValueInterval] = probe.ranges.mapValues {
            IntervalTree<ListedProbe>.ValueInterval(low: $0.low?.value, high: $0.high?.value, hasNull: false)
        }
        if let (key, value) = probe.last.first, !value.isNull(0) {
            var interval = intervals[key.column] ?? IntervalTree<ListedProbe>.ValueInterval(hasNull: key.nullsFirst)
            if key.descending { interval.low = value } else { interval.high = value }
            intervals[key.column] = interval
        }
        let narrowest = intervals.max { ($0.value.boundCount, $1.key) < ($1.value.boundCount, $0.key) }
        return narrowest.map { .bounds(column: $0.key, $0.value) } ?? .unlisted
    }

    private static func hashes(of columns: [Column], count: Int) -> [UInt64] {
        let keys: EncodedKeys = KeyEncoder(types: columns.map(\.type), equality: .sql).encode(columns, count: count)
        return withExtendedLifetime(keys) { (0..<count).map { keys.hash(at: $0) } }
    }
}
