/// Chooses the access path for reading a view or table in a query: by key, by index, or by a full scan. Both the shards
/// (each worker's share of the rows) and `EXPLAIN` use this type, so `EXPLAIN` shows what the shards do.
package struct RowAccess: Sendable {
    package enum Path: Sendable {
        /// The query wants no row.
        case nothing
        /// The rows with these keys, which have one column for each column of the key.
        case keys([Column])
        case index(IndexScan)
        case all
    }

    /// The wanted ranges, by column of the relation.
    package var ranges: [Int: ColumnRange] { wanted.ranges }
    /// The first keys of the fragment's order, as far as they are columns of the relation. Empty without a limit.
    package var order: [SortKey] { wanted.order }
    /// How many rows of that order count.
    package var limit: Int? { wanted.limit }
    /// A prefilter that tests only the ranges.
    var prefilter: RowPrefilter { RowPrefilter(ranges, types: types) }
    let wanted: WantedRows
    let types: [DataType]
    fileprivate let searches: [SortKey: SearchQuery]
    package private(set) var path: Path = .all
    /// An index that gives the wanted order, if the index of ``path`` does not. It is the better choice when the index
    /// of ``path`` finds many rows, as for a page of a large tenant.
    package private(set) var orderedScan: IndexScan?

    /// The most keys that are looked up one by one.
    private static let keysMax: Int = 1 << 16

    /// - Parameter key: the columns by which rows can be found. Empty if they cannot.
    package init(_ fragment: QueryFragment, key: [Int], keyOrder: KeyOrderIndex = .possible) {
        var finder: RangeFinder = RangeFinder(types: fragment.nodes[0].types)
        for node in fragment.nodes {
            if case .filter(let condition) = node.kind { finder.filter(condition) }
            if case .project(let expressions) = node.kind { finder.project(expressions) }
        }
        let given: [Column]? = fragment.wanted?.decoded
        if let given, given.count == 1, fragment.wanted?.columns != key,
            let column: Int = fragment.wanted?.columns.first
        {
            finder.limit(column, to: given[0])
        }
        wanted = WantedRows(
            ranges: finder.ranges, bounds: finder.bounds, order: finder.sources(of: fragment.top?.orderBy ?? []),
            limit: fragment.top?.limit)
        types = fragment.nodes[0].types
        searches = finder.searches
        if finder.isEmpty || limit == 0 {
            path = .nothing
        } else if !key.isEmpty,
            let keys: [Column] = self.keys(key, most: Self.keysMax) ?? (fragment.wanted?.columns == key ? given : nil)
        {
            path = .keys(keys)
        } else {
            chooseIndex(among: fragment.indexes ?? [], key: key, keyOrder)
        }
    }

    /// Chooses the access for a step of a ``QueryProgram``.
    init(_ wanted: WantedRows, types: [DataType], key: [Int], indexes: [[SortKey]]) {
        self.wanted = wanted
        self.types = types
        searches = [:]
        if wanted.isImpossible {
            path = .nothing
        } else if !key.isEmpty, let keys: [Column] = self.keys(key, most: Delta.rowsMax) {
            path = .keys(keys)
        } else {
            chooseIndex(among: indexes, key: key, .kept)
        }
    }

    /// The order of the index that a shard makes of its key.
    package static func order(ofKey key: [Int]) -> [SortKey] {
        key.map { SortKey(column: $0, descending: false, nullsFirst: false) }
    }

    private mutating func chooseIndex(among indexes: [[SortKey]], key: [Int], _ keyOrder: KeyOrderIndex) {
        var scans: [IndexScan] = indexes.compactMap { IndexScan($0, self) }
        if !key.isEmpty, keyOrder != .impossible, let scan = IndexScan(Self.order(ofKey: key), self),
            keyOrder == .kept || !scan.onlyOrders
        {
            scans.append(scan)
        }
        guard let best: IndexScan = scans.max(by: { $0.worth < $1.worth }) else { return }
        path = .index(best)
        if best.ordering == 0 { orderedScan = scans.filter { $0.ordering > 0 }.max { $0.worth < $1.worth } }
    }

    /// All combinations of the values that these columns may have.
    private func keys(_ key: [Int], most: Int) -> [Column]? {
        let lists: [Column] = key.compactMap { ranges[$0]?.values }
        let count: Int = lists.reduce(1) { min($0 * $1.count, most + 1) }
        guard lists.count == key.count, count <= most else { return nil }
        guard count > 1 else { return lists }
        var period: Int = 1
        return lists.map { list in
            defer { period *= list.count }
            return (0..<count).map { Int32($0 / period % list.count) }.withUnsafeBufferPointer { list.gather($0) }
        }
    }
}

/// Whether a shard has, or could build, an index in the order of its key.
package enum KeyOrderIndex: Sendable {
    case kept
    /// The shard would build the index for a query that reads a range of keys. It would not build it for a query that
    /// only wants the first rows, because each preview of a large relation is such a query.
    case possible
    /// The rows are on disk, or there is no room for indexes.
    case impossible
}

extension RangeFinder {
    /// Translates the leading sort keys into columns of the relation, up to the first key that is computed.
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
    /// The range of the first key that is not fixed.
    private(set) var range: ColumnRange?
    private var search: SearchQuery?
    /// How many keys after the fixed keys give the query's order.
    private(set) var ordering: Int = 0
    private(set) var isReversed: Bool = false

    /// A query that needs more rows than this from one shard scans the shard. That is quicker, and lets the worker do
    /// other work in between.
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

    /// Returns where a comparison of rows lets the scan begin, or end, in the index's order. Returns nil if the
    /// comparison does not limit that end.
    private func end(isStart: Bool, by bound: RowBound, _ ranges: [Int: ColumnRange]) -> RowIndex.End? {
        // A field decides nothing if all rows have its value.
        let fields: ArraySlice<RowBound.ComparedColumn> = bound.fields.drop { field in
            ranges[field.column]?.values.map { $0.count == 1 && RowOrder.equal($0, 0, field.value, 0) } == true
        }
        guard let first: RowBound.ComparedColumn = fields.first, fixed.count < keys.count else { return nil }
        let values: [Column] = zip(fields, keys[fixed.count...]).prefix { field, key in
            field.column == key.column && (field.isAbove != key.descending) == isStart
        }.map { $0.0.value }
        // Another condition may leave fewer rows.
        guard !values.isEmpty, range?.contains(first.value, row: 0) != false else { return nil }
        return RowIndex.End(values: fixed + values, isStrict: bound.isStrict && values.count == fields.count)
    }

    /// Whether the scan leaves out no row, and only gives the query's order.
    package var onlyOrders: Bool { fixed.isEmpty && range == nil && search == nil }

    fileprivate var worth: Int {
        if search != nil { return 9 }
        let ends: Int = (range?.low == nil ? 0 : 1) + (range?.high == nil ? 0 : 1)
        return 8 * fixed.count + (range?.values == nil ? 2 * ends : 7) + (ordering > 0 ? 3 : 0)
    }

    /// Returns the slots (row numbers) of at least the first `count` rows of the query's order, or of all rows if the
    /// index does not give that order. Returns nil if there are more than `most`.
    package func slots(of index: RowIndex, for access: RowAccess, first count: Int, most: Int = rowsMax) -> (
        slots: [Int32], isAll: Bool
    )? {
        if let search { return index.words?.slots(for: search, most: most).map { ($0, true) } }
        guard let values: Column = range?.values else {
            return index.slots(
                from: end(isStart: true, access), to: end(isStart: false, access), isReversed: isReversed,
                count: ordering > 0 ? count : .max, tied: fixed.count + ordering, most: most)
        }
        return index.slots(beginningWith: fixed.map { $0.repeated(values.count) } + [values], most: most)
            .map { ($0, true) }
    }

    private func end(isStart: Bool, _ access: RowAccess) -> RowIndex.End {
        for bound in access.wanted.bounds {
            if let found: RowIndex.End = end(isStart: isStart, by: bound, access.ranges) { return found }
        }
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
