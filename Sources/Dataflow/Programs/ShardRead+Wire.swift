// A small query may need rows of a view or table that another node keeps. It then sends that node a `ShardRead`, which
// says which rows are wanted, and gets the found rows back. This file encodes and decodes both messages. Each is
// written as a list of row batches (`Delta`s), which is far quicker than the general-purpose CBOR encoding.

extension ShardRead {
    /// Appends the encoded request to `bytes`. The first batch has all integers of the request. The second batch has
    /// the relation's name, and a NULL of each column's type. Then comes a batch for each value or list of values.
    ///
    /// - Parameter header: numbers that the caller sends along, and that ``decode(_:)`` returns unchanged.
    package func encode(header: [Int64], to bytes: inout [UInt8]) {
        var numbers: [Int] = [isOfErrors ? 1 : 0, access.limit ?? -1]
        var values: [Column] = []
        func add(_ keys: [SortKey]) {
            numbers.append(keys.count)
            for key in keys { numbers += [key.column, key.descending ? 1 : 0, key.nullsFirst ? 1 : 0] }
        }
        numbers += [columns.count] + columns + [key.count] + key
        add(access.order)
        if case .index(let scan) = access.path { add(scan.keys) } else { add([]) }
        add(access.orderedScan?.keys ?? [])
        numbers.append(access.ranges.count)
        for (column, range) in access.ranges {
            numbers += [column, range.values == nil ? 0 : 1] + [range.low, range.high].map(Self.number)
            values += [range.values, range.low?.value, range.high?.value].compactMap { $0 }
        }
        numbers.append(access.wanted.bounds.count)
        for bound in access.wanted.bounds {
            numbers += [bound.isStrict ? 1 : 0, bound.fields.count]
            for field in bound.fields { numbers += [field.column, field.isAbove ? 1 : 0] }
            values += bound.fields.map(\.value)
        }
        let all: Column = Column.bigints([Int64(header.count)] + header + numbers.map { Int64($0) })
        let name: Column = Column.repeating(.text(relation.rawValue), type: .text, count: 1)
        DeltaCodec.encode(Delta(columns: [all], count: all.count), to: &bytes)
        DeltaCodec.encode(Delta(columns: [name] + access.types.map { Column(nulls: 1, of: $0) }, count: 1), to: &bytes)
        for column in values { DeltaCodec.encode(Delta(columns: [column], count: column.count), to: &bytes) }
    }

    private static func number(of bound: ColumnRange.Bound?) -> Int { bound.map { $0.isStrict ? 2 : 1 } ?? 0 }

    /// Decodes a read and its header. Returns nil if the bytes are malformed.
    package static func decode(_ bytes: [UInt8]) -> (header: [Int64], read: ShardRead)? {
        do {
            var reader = try WireReader(try DeltaCodec.decodeAll(bytes))
            let header: [Int64] = try reader.list { Int64(try $0.number()) }
            return (header, try reader.read())
        } catch { return nil }
    }

    private struct WireReader {
        private struct MalformedRead: Error {}

        private var numbers: ArraySlice<Int64>
        private var values: ArraySlice<Delta>
        private let relation: RelationID
        private let types: [DataType]

        init(_ parts: [Delta]) throws {
            guard parts.count >= 2, let all: Column = parts[0].columns.first, all.type == .bigint, parts[1].count == 1,
                case .text(let name)? = parts[1].columns.first?.datum(at: 0)
            else { throw MalformedRead() }
            numbers = all.withValues(as: Int64.self) { Array($0.prefix(all.count)) }[...]
            values = parts.dropFirst(2)
            relation = RelationID(name)
            types = parts[1].columns.dropFirst().map(\.type)
        }

        mutating func number() throws -> Int {
            guard let next: Int64 = numbers.popFirst() else { throw MalformedRead() }
            return Int(next)
        }

        mutating func list<Item>(_ item: (inout WireReader) throws -> Item) throws -> [Item] {
            let count: Int = try number()
            var items: [Item] = []
            while items.count < count { items.append(try item(&self)) }
            return items
        }

        private mutating func column() throws -> Int {
            let column: Int = try number()
            guard types.indices.contains(column) else { throw MalformedRead() }
            return column
        }

        private mutating func value(of column: Int) throws -> Column {
            guard let next: Column = values.popFirst()?.columns.first, next.type == types[column], next.count > 0 else {
                throw MalformedRead()
            }
            return next
        }

        private mutating func sortKey() throws -> SortKey {
            SortKey(column: try column(), descending: try number() == 1, nullsFirst: try number() == 1)
        }

        private mutating func range() throws -> (Int, ColumnRange) {
            let column: Int = try column()
            let isList: Bool = try number() == 1
            let low: Int = try number()
            let high: Int = try number()
            var range = ColumnRange()
            if isList { range.values = try value(of: column) }
            if low != 0 { range.low = ColumnRange.Bound(value: try value(of: column), isStrict: low == 2) }
            if high != 0 { range.high = ColumnRange.Bound(value: try value(of: column), isStrict: high == 2) }
            return (column, range)
        }

        private mutating func bound() throws -> RowBound {
            let isStrict: Bool = try number() == 1
            let fields: [RowBound.ComparedColumn] = try list { reader in
                let column: Int = try reader.column()
                return RowBound.ComparedColumn(
                    column: column, isAbove: try reader.number() == 1, value: try reader.value(of: column))
            }
            return RowBound(fields: fields, isStrict: isStrict)
        }

        mutating func read() throws -> ShardRead {
            let isOfErrors: Bool = try number() == 1
            let limit: Int = try number()
            let columns: [Int] = try list { try $0.column() }
            let key: [Int] = try list { try $0.column() }
            var wanted = WantedRows(order: try list { try $0.sortKey() }, limit: limit < 0 ? nil : limit)
            let indexes: [[SortKey]] = [try list { try $0.sortKey() }, try list { try $0.sortKey() }]
            for (column, range) in try list({ try $0.range() }) { wanted.ranges[column] = range }
            wanted.bounds = try list { try $0.bound() }
            guard numbers.isEmpty, values.isEmpty else { throw MalformedRead() }
            return ShardRead(
                relation: relation, isOfErrors: isOfErrors, columns: columns, key: key,
                access: RowAccess(wanted, types: types, key: key, indexes: indexes.filter { !$0.isEmpty }))
        }
    }
}

extension ShardRead.FoundRows {
    /// The encoded answer. The first delta has `isAll` and `examined`, and the other deltas are the rows.
    package var bytes: [UInt8] {
        var bytes: [UInt8] = []
        DeltaCodec.encode(Delta(columns: [Column.bigints([isAll ? 1 : 0, Int64(examined)])], count: 2), to: &bytes)
        for batch in rows { DeltaCodec.encode(batch, to: &bytes) }
        return bytes
    }

    /// Decodes an answer. Returns nil if the bytes are malformed, or are empty, which says that the read was declined.
    package init?(_ bytes: [UInt8]) {
        let parts: [Delta]
        do throws(DeltaCodecError) { parts = try DeltaCodec.decodeAll(bytes) } catch { return nil }
        guard let numbers: Column = parts.first?.columns.first, numbers.count == 2,
            case .bigint(let count) = numbers.datum(at: 1)
        else { return nil }
        self.init()
        rows = Array(parts.dropFirst())
        isAll = numbers.datum(at: 0) == .bigint(1)
        examined = Int(count)
    }
}
