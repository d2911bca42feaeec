/// The cheapest way to the rows that a fragment needs. Shards and EXPLAIN find it in the same way.
package struct RowAccess: Sendable {
    package enum Path: Sendable {
        /// The query wants no row.
        case nothing
        /// The rows with these keys: one column for each of the key's.
        case keys([Column])
        case index(IndexScan)
        case all
    }

    /// By column of the relation.
    package let ranges: [Int: ColumnRange]
    /// The first keys of the fragment's order, as far as they are columns of the relation. Empty without a limit.
    package let order: [SortKey]
    /// How many rows of that order count.
    package let limit: Int?
    fileprivate let searches: [SortKey: SearchQuery]
    /// Of the ranges alone.
    let sieve: RowSieve
    package private(set) var path: Path = .all

    /// The most keys that are looked up one by one.
    private static let keysMax: Int = 1 << 16

    /// - Parameter key: the columns by which rows can be found. Empty if they cannot.
    package init(_ fragment: QueryFragment, key: [Int]) {
        var finder: RangeFinder = RangeFinder(types: fragment.nodes[0].types)
        for node in fragment.nodes {
            if case .filter(let condition) = node.kind { finder.filter(condition) }
            if case .project(let expressions) = node.kind { finder.project(expressions) }
        }
        let wanted: [Column]? = fragment.wanted?.decoded
        if let wanted, wanted.count == 1, fragment.wanted?.columns != key,
            let column: Int = fragment.wanted?.columns.first
        {
            finder.limit(column, to: wanted[0])
        }
        (ranges, limit) = (finder.ranges, fragment.top?.limit)
        searches = finder.searches
        sieve = RowSieve(finder.ranges, types: fragment.nodes[0].types)
        order = finder.sources(of: fragment.top?.orderBy ?? [])
        if finder.isEmpty || limit == 0 {
            path = .nothing
        } else if !key.isEmpty, let keys: [Column] = self.keys(key) ?? (fragment.wanted?.columns == key ? wanted : nil)
        {
            path = .keys(keys)
        } else if let scan: IndexScan = (fragment.indexes ?? []).compactMap({ IndexScan($0, self) }).max(by: {
            $0.worth < $1.worth
        }) {
            path = .index(scan)
        }
    }

    /// All combinations of the values that these columns may have.
    private func keys(_ key: [Int]) -> [Column]? {
        let lists: [Column] = key.compactMap { ranges[$0]?.values }
        let count: Int = lists.reduce(1) { min($0 * $1.count, Self.keysMax + 1) }
        guard lists.count == key.count, count <= Self.keysMax else { return nil }
        guard count > 1 else { return lists }
        var period: Int = 1
        return lists.map { list in
            defer { period *= list.count }
            return (0..<count).map { Int32($0 / period % list.count) }.withUnsafeBufferPointer { list.gather($0) }
        }
    }
}

extension RangeFinder {
    /// The first of these keys, as far as they are columns of the relation.
    func sources(of keys: [SortKey]) -> [SortKey] {
        keys.prefix { origins[$0.column] != nil }.compactMap { key in
            origins[key.column].map { SortKey(column: $0, descending: key.descending, nullsFirst: key.nullsFirst) }
        }
    }
}

/// The part of an index that has a query's rows.
package struct IndexScan: Sendable {
    package let keys: [SortKey]
    /// The values of the first keys.
    private(set) var fixed: [Column] = []
    /// What is known of the next key.
    private(set) var range: ColumnRange?
    private var search: SearchQuery?
    /// How many keys behind the fixed ones give the query's order.
    private(set) var ordering: Int = 0
    private(set) var isReversed: Bool = false

    /// A query that needs more rows of one shard reads them all. That is quicker, and lets the worker go on in between.
    package static let rowsMax: Int = 1 << 16

    /// nil if the index is of no use.
    fileprivate init?(_ keys: [SortKey], _ access: RowAccess) {
        self.keys = keys
        guard keys[0].words == nil else {
            search = access.searches[keys[0]]
            guard search == nil else { return }
            return nil
        }
        for key in keys {
            guard let values: Column = access.ranges[key.column]?.values, values.count == 1 else { break }
            fixed.append(values)
        }
        let rest: ArraySlice<SortKey> = keys[fixed.count...]
        range = rest.first.flatMap { access.ranges[$0.column] }
        let order: [SortKey] = access.order.filter { access.ranges[$0.column]?.values?.count != 1 }
        let isReversed: Bool = order.first?.descending != rest.first?.descending
        let matching: Int = zip(rest, order).prefix { own, wanted in
            own.column == wanted.column && (own.descending != wanted.descending) == isReversed
                && (access.ranges[own.column] != nil || (own.nullsFirst != wanted.nullsFirst) == isReversed)
        }.count
        if range?.values == nil, matching > 0 { (ordering, self.isReversed) = (matching, isReversed) }
        guard worth > 0 else { return nil }
    }

    fileprivate var worth: Int {
        if search != nil { return 9 }
        let ends: Int = (range?.low == nil ? 0 : 1) + (range?.high == nil ? 0 : 1)
        return 8 * fixed.count + (range?.values == nil ? 2 * ends : 7) + (ordering > 0 ? 3 : 0)
    }

    /// The slots of at least the first `count` rows of the query's order, or of all rows if the index does not give that
    /// order. nil if they are too many.
    package func slots(of index: RowIndex, first count: Int) -> (slots: [Int32], isAll: Bool)? {
        if let search { return index.words?.slots(for: search, most: Self.rowsMax).map { ($0, true) } }
        guard let values: Column = range?.values else {
            let (start, end): (RowIndex.End, RowIndex.End) = (self.end(isStart: true), self.end(isStart: false))
            return index.slots(
                from: start, to: end, isReversed: isReversed, count: ordering > 0 ? count : .max,
                tied: fixed.count + ordering, most: Self.rowsMax)
        }
        var all: [Int32] = []
        for row in 0..<values.count {
            let end: RowIndex.End = RowIndex.End(values: fixed + [values.row(row)])
            guard
                let found = index.slots(
                    from: end, to: end, isReversed: false, count: .max, tied: 0, most: Self.rowsMax - all.count)
            else { return nil }
            all += found.slots
        }
        return (all, true)
    }

    private func end(isStart: Bool) -> RowIndex.End {
        guard let range, let type: DataType = (range.low ?? range.high)?.value.type else {
            return RowIndex.End(values: fixed)
        }
        let key: SortKey = keys[fixed.count]
        if let bound: ColumnRange.Bound = isStart != key.descending ? range.low : range.high {
            return RowIndex.End(values: fixed + [bound.value], isStrict: bound.isStrict)
        }
        guard key.nullsFirst == isStart else { return RowIndex.End(values: fixed) }
        return RowIndex.End(values: fixed + [Column(nulls: 1, of: type)], isStrict: true)
    }
}
