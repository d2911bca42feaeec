/// A secondary index for queries of a view or table that has outgrown memory. Its rows are on disk in a ``ColdStore``,
/// which sorts them by the hash of their key, so a search by another column would have to read all rows. The index is a
/// copy of the rows in a second store. There, a number that is derived from the index's first column takes the place of
/// the hash.
///
/// Numbers and times keep their order that way. Other values are hashed, so the index finds them only by equality.
final class ColdIndex {
    let store: ColdStore
    private let key: SortKey
    /// The rows that existed before the index, and the first hash among them that the index has not copied yet. nil
    /// once the index is complete.
    private(set) var missing: (rows: ColdVersion, from: UInt64)?

    init(_ key: SortKey, of rows: ColdVersion, on disk: ColdDisk) {
        (self.key, store, missing) = (key, ColdStore(key: [], on: disk), (rows, 0))
    }

    func add(_ rows: Delta) { store.add(rows, hashes: places(rows.columns[key.column])) }

    /// Copies one more batch of the missing rows into the index.
    func build() {
        guard let (rows, from) = missing.take() else { return }
        do throws(StateError) {
            try rows.scan(from ... .max, cutsKeys: false) { batch in
                rows.codec.decode(batch) { add($1) }
                if let last: UInt64 = batch.entries.last?.hash, last < .max { missing = (rows, last + 1) }
                return 0
            }
        } catch { store.disk.fail(error) }
    }

    private static func isOrdered(_ type: DataType) -> Bool {
        [.int16, .int32, .int64, .float32, .float64, .decimal].contains(type.storage)
    }

    static func place(_ value: Int64) -> UInt64 { UInt64(bitPattern: value) ^ 1 << 63 }

    private static func place(_ value: Double) -> UInt64 {
        value.isNaN ? .max : value < 0 ? ~value.bitPattern : value.bitPattern | 1 << 63
    }

    /// Maps each value to the number by which the store sorts it. For ordered types, a later value never gets a lower
    /// number.
    private func places(_ column: Column) -> [UInt64] {
        func each<Value: FixedWidthValue>(_ place: (Value) -> UInt64) -> [UInt64] {
            let (null, flip): (UInt64, UInt64) = (key.nullsFirst ? 0 : .max, key.descending ? .max : 0)
            return column.withValues(as: Value.self) { values in
                (0..<column.count).map { column.isNull($0) ? null : place(values[$0]) ^ flip }
            }
        }
        switch column.type.storage {
        case .int16: return each { (value: Int16) in Self.place(Int64(value)) }
        case .int32: return each { (value: Int32) in Self.place(Int64(value)) }
        case .int64: return each { (value: Int64) in Self.place(value) }
        case .float32: return each { (value: Float) in Self.place(Double(value)) }
        case .float64: return each { (value: Double) in Self.place(value) }
        case .decimal: return each { (value: Decimal) in Self.place(value.doubleValue) }
        default: return ColdCodec.hashes([column], count: column.count)
        }
    }

    /// Finds rows as ``IndexScan/slots(of:for:first:most:)`` does. The result may contain other rows too. Unless
    /// `isAll` is true, it may have fewer than `count` rows although more exist.
    func rows(_ scan: IndexScan, first count: Int, of version: ColdVersion, type: DataType, needed: Set<Int>?)
        -> (found: [Delta], isAll: Bool)?
    {
        var (ranges, isAll): ([ClosedRange<UInt64>], Bool) = ([], true)
        if let values: Column = scan.fixed.first ?? scan.range?.values {
            ranges = ColdCodec.keys(places(values)).map { $0...$0 }
        } else {
            guard Self.isOrdered(type) else { return nil }
            var ends: [UInt64?] = [scan.range?.low, scan.range?.high].map { $0.map { places($0.value)[0] } }
            if key.descending { ends.reverse() }
            let all: ClosedRange<UInt64> = (ends[0] ?? 0)...max(ends[0] ?? 0, ends[1] ?? .max)
            ranges = [scan.ordering > 0 ? Self.start(of: all, blocks: count / 16 + 2, scan.isReversed, version) : all]
            isAll = ranges[0] == all
        }
        var (found, room): ([Delta], Int) = ([], IndexScan.rowsMax)
        for range in ranges where room >= 0 {
            do throws(StateError) {
                try version.scan(range) { batch in
                    version.codec.decode(batch, needed: needed) { found.append($1) }
                    room -= batch.entries.count
                    return room < 0 ? 0 : Delta.rowsMax
                }
            } catch { store.disk.fail(error) }
        }
        return room < 0 ? nil : (found, isAll)
    }

    /// Returns the first or last part of a range, in which no run has more than about `blocks` blocks.
    private static func start(of range: ClosedRange<UInt64>, blocks: Int, _ isReversed: Bool, _ version: ColdVersion)
        -> ClosedRange<UInt64>
    {
        version.runs.reduce(range) { range, run in
            let own: Range<Int> = run.blocks(of: range)
            guard own.count > blocks else { return range }
            return isReversed
                ? run.index.firsts[own.upperBound - blocks]...range.upperBound
                : range.lowerBound...run.index.firsts[own.lowerBound + blocks]
        }
    }
}
