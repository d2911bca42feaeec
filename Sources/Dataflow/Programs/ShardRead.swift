/// A request for a few rows of a view or table, made by a ``QueryProgram``, the fast path for small queries. The same
/// request goes to each *shard* (one worker's share of the rows) that may have such rows. The extension below answers
/// it by key, by index or by a short scan, and declines if that would take long.
package struct ShardRead: Sendable {
    /// The answer to a read, from one shard or combined from several.
    package struct FoundRows: Sendable {
        /// The rows that were found, with only the read's ``ShardRead/columns``.
        package var rows: [Delta] = []
        /// False if a shard has stopped after the first rows of the order.
        package var isAll: Bool = true
        /// How many rows the shards have looked at.
        package var examined: Int = 0

        package init() {}

        package static func += (first: inout FoundRows, second: FoundRows) {
            first.rows += second.rows
            first.isAll = first.isAll && second.isAll
            first.examined += second.examined
        }
    }

    package enum ReadOutcome: Sendable {
        case found(FoundRows)
        /// The shard has still to build the index.
        case lacksIndex(IndexScan)
        /// The rows are too many, or the shard cannot serve them. The query must run without the fast path.
        case declined
    }

    package let relation: RelationID
    /// Whether the read asks for the errors of the relation's failed rows, instead of its rows.
    package let isOfErrors: Bool
    /// The columns to return, in ascending order. They include all columns that ``access`` names.
    let columns: [Int]
    /// The columns by which rows can be found.
    package let key: [Int]
    package let access: RowAccess

    /// A shard with at most this many slots (numbered places for rows) is read whole, because an index would save
    /// nothing.
    static let fewSlots: Int32 = 64
    /// The most keys that are looked up in rows on disk.
    static let coldKeysMax: Int = 64
    private static let partsMax: Int = 128

    /// Splits a read of the first rows for several values, such as the newest tasks of a user's projects, into one read
    /// for each value. Returns nil unless the index gives the order within each value, and the split saves rows.
    fileprivate func partsInOrder(of scan: IndexScan, _ index: RowIndex) -> [ShardRead]? {
        guard let limit: Int = access.limit, let values: Column = scan.range?.values, values.count <= Self.partsMax,
            scan.slots(of: index, for: access, first: .max, most: min(values.count * limit, Delta.rowsMax)) == nil
        else { return nil }
        var parts: [ShardRead] = []
        for row in 0..<values.count {
            var wanted: WantedRows = access.wanted
            wanted.ranges[scan.keys[scan.fixed.count].column]?.add(values: values.row(row))
            let own = RowAccess(wanted, types: access.types, key: [], indexes: [scan.keys])
            if case .index(let narrower) = own.path, narrower.ordering == 0 { return nil }
            parts.append(ShardRead(relation: relation, isOfErrors: false, columns: columns, key: key, access: own))
        }
        return parts
    }
}

extension ShardRows {
    /// Answers a read with the rows as they were at the end of `epoch`, a step of the pipeline that the shard must
    /// still remember. A read that would take much work is declined.
    package func rows(asOf epoch: Int64, for read: ShardRead) -> ShardRead.ReadOutcome {
        let own: [DataType] = types
        guard read.columns.allSatisfy({ $0 < own.count && own[$0] == read.access.types[$0] }) else { return .declined }
        var finding = ShardRead.FoundRows()
        /// Returns how many of the rows are wanted.
        @discardableResult
        func take(_ batches: [Delta]) -> Int {
            var taken: Int = 0
            for batch in batches {
                finding.examined += batch.count
                guard let rows: Delta = batch.within(read.access.ranges) else { continue }
                taken += rows.count
                finding.rows.append(
                    Delta(columns: read.columns.map { rows.columns[$0] }, weights: rows.weights, count: rows.count))
            }
            return taken
        }
        switch read.access.path {
        case .nothing: break
        case .keys(let keys):
            guard findsByKey, key == read.key, keys[0].count == 1 || keys[0].count <= rowsMaxOfRead else {
                return .declined
            }
            take(rows(asOf: epoch, key: keys))
        case .index(let scan) where slotEnd > ShardRead.fewSlots:
            guard !isCold else { return .declined }
            guard let index: RowIndex = indexes.complete(scan.keys) else { return .lacksIndex(scan) }
            if let parts: [ShardRead] = read.partsInOrder(of: scan, index) {
                for part in parts {
                    guard case .found(let own) = rows(asOf: epoch, for: part) else { return .declined }
                    finding += own
                    guard finding.examined <= rowsMaxOfRead else { return .declined }
                }
                break
            }
            if let outcome: ShardRead.ReadOutcome = rowsInOrder(asOf: epoch, for: read, insteadOf: scan, index) {
                return outcome
            }
            let wanted: Int = read.access.limit ?? .max
            var count: Int = wanted
            while true {
                guard let (slots, isAll) = scan.slots(of: index, for: read.access, first: count, most: rowsMaxOfRead)
                else {
                    return .declined
                }
                let (found, others) = rows(asOf: epoch, indexed: slots, needed: Set(read.columns))
                if take(found) >= wanted || isAll {
                    take(others)
                    finding.isAll = isAll
                    break
                }
                // Too few rows were left, so try again with more. The index also lists rows of other epochs, and rows
                // that the ranges of other columns rule out.
                finding.rows = []
                count = count < wanted + 8 ? wanted + 8 + wanted / 2 : 4 * count
            }
        case .index, .all:
            guard !isCold, slotEnd <= rowsMaxOfRead else { return .declined }
            take(rows(asOf: epoch, slots: 0..<slotEnd, needed: Set(read.columns), prefilter: read.access.prefilter))
            finding.examined = max(finding.examined, Int(slotEnd))
        }
        return .found(finding)
    }

    /// Reads by the index that gives the wanted order. Returns nil if `scan`, which uses another index, is the better
    /// way.
    private func rowsInOrder(asOf epoch: Int64, for read: ShardRead, insteadOf scan: IndexScan, _ index: RowIndex)
        -> ShardRead.ReadOutcome?
    {
        guard let ordered: IndexScan = read.access.orderedScan, let limit: Int = read.access.limit else { return nil }
        let count: Int? = scan.slots(of: index, for: read.access, first: .max, most: rowsMaxOfRead)?.slots.count
        // In the order, a wanted row comes about once in `slotEnd / count` rows.
        if let count, count * count <= limit * Int(slotEnd) { return nil }
        let access = RowAccess(read.access.wanted, types: read.access.types, key: [], indexes: [ordered.keys])
        let outcome: ShardRead.ReadOutcome = rows(
            asOf: epoch,
            for: ShardRead(
                relation: read.relation, isOfErrors: false, columns: read.columns, key: read.key, access: access))
        if case .found = outcome { return outcome }
        return count == nil ? outcome : nil
    }

    /// How many rows one read may look at.
    private var rowsMaxOfRead: Int {
        guard !isCold else { return ShardRead.coldKeysMax }
        let bytes: Int = rowBytes
        return bytes <= QueryProgram.bytesMax
            ? Delta.rowsMax : min(Delta.rowsMax, QueryProgram.bytesMax * Int(slotEnd) / bytes)
    }
}
