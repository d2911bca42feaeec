/// Parses old records for a table to which columns were added after the records were written. Adding a column must not
/// change which of these records are accepted.
///
/// So the columns that existed at the time decide that, exactly as they did then. The added columns
/// (``ColumnSchema/isTolerant``) are read in a second pass, and only if somebody needs them. A field that does not fit
/// an added column counts as missing.
final class AddedColumnsParser: RecordParser {
    let judge: any RecordParser
    private let table: TableSchema
    private let judged: [Int]
    private let added: [Int]
    private var needs: [Need]
    /// The added columns that somebody reads.
    private var wanted: [Int]
    /// The parsers, by the added columns that each one reads.
    private var parsers: [[Int]: any RecordParser] = [:]
    private var unread: [Int: UnreadColumn] = [:]
    private var appendTime: Int64 = 0
    /// The accepted records of the batch. They are borrowed until ``finish()``.
    private var accepted: [Accepted] = []

    private enum Accepted {
        /// The records from `first` up to the end of `records`. The first one begins at byte `position` of `size`
        /// bytes.
        case run(RawRecords, first: Int, position: Int, size: Int)
        case single(UnsafeRawBufferPointer, readable: Int, isTombstone: Bool)
    }

    /// nil if the table has no added column.
    init?(_ table: TableSchema) {
        added = table.columns.indices.filter { table.columns[$0].isTolerant == true }
        guard !added.isEmpty else { return nil }
        self.table = table
        judged = table.columns.indices.filter { table.columns[$0].isTolerant != true }
        judge = Self.parser(of: judged, in: table)
        needs = table.columns.map { _ in .whole }
        wanted = added
    }

    private static func parser(of columns: [Int], in table: TableSchema) -> any RecordParser {
        var part: TableSchema = table
        part.columns = columns.map { table.columns[$0] }
        part.primaryKey = table.primaryKey.compactMap(columns.firstIndex)
        return table.logForm.parser(for: part)
    }

    func begin(appendTime: Int64) {
        self.appendTime = appendTime
        accepted.removeAll(keepingCapacity: true)
        judge.begin(appendTime: appendTime)
    }

    func build(_ needs: [Need]) {
        self.needs = needs
        wanted = added.filter { needs[$0] != .nothing }
        judge.build(judged.map { needs[$0] })
        for (columns, parser) in parsers { parser.build(columns.map { needs[$0] }) }
    }

    func addOrdinary(_ records: RawRecords, from first: Int, size: Int, position: inout Int) -> Int {
        let start: Int = position
        let count: Int = judge.addOrdinary(records, from: first, size: size, position: &position)
        guard count > 0 else { return 0 }
        var run: RawRecords = records
        run.count = first + count
        accepted.append(.run(run, first: first, position: start, size: size))
        return count
    }

    func add(_ record: UnsafeRawBufferPointer, readable: Int, isTombstone: Bool) -> String? {
        if let problem: String = judge.add(record, readable: readable, isTombstone: isTombstone) { return problem }
        accepted.append(.single(record, readable: readable, isTombstone: isTombstone))
        return nil
    }

    func finish() -> [Column] {
        let own: [Column] = judge.finish()
        var columns: [Int: Column] = Dictionary(uniqueKeysWithValues: zip(judged, own))
        let (values, schemaMismatches) = wanted.isEmpty ? ([], []) : read(wanted)
        for (position, column) in wanted.enumerated() {
            guard !schemaMismatches.isEmpty else {
                columns[column] = values[position]
                continue
            }
            // A field that does not fit must not cost the record its other added columns.
            let alone: (values: [Column], schemaMismatches: [Int]) =
                wanted.count == 1 ? (values, schemaMismatches) : read([column])
            columns[column] = filling(alone.values[0], ofColumn: column, at: alone.schemaMismatches)
        }
        return table.columns.indices.map { column in
            columns[column]
                ?? unread[column, default: UnreadColumn(table.columns[column].type)].column(count: own[0].count)
        }
    }

    /// Reads some added columns of the accepted records. The values lack the rows that `schemaMismatches` lists.
    private func read(_ columns: [Int]) -> (values: [Column], schemaMismatches: [Int]) {
        if parsers[columns] == nil {
            parsers[columns] = Self.parser(of: columns, in: table)
            parsers[columns]?.build(columns.map { needs[$0] })
        }
        guard let parser: any RecordParser = parsers[columns] else { preconditionFailure("the parser was just made") }
        var schemaMismatches: [Int] = []
        var row: Int = 0
        func add(_ record: UnsafeRawBufferPointer, readable: Int, isTombstone: Bool) {
            if parser.add(record, readable: readable, isTombstone: isTombstone) != nil { schemaMismatches.append(row) }
            row += 1
        }
        parser.begin(appendTime: appendTime)
        for part in accepted {
            switch part {
            case .single(let record, let readable, let isTombstone):
                add(record, readable: readable, isTombstone: isTombstone)
            case .run(let records, var index, var position, let size):
                while index < records.count {
                    let count: Int = parser.addOrdinary(records, from: index, size: size, position: &position)
                    index += count
                    row += count
                    guard index < records.count else { break }
                    position += Int(max(records.lengths.load(fromByteOffset: index * 8, as: Int32.self), 0))
                    let length = Int(records.lengths.load(fromByteOffset: index * 8 + 4, as: Int32.self))
                    let record = UnsafeRawBufferPointer(start: records.bytes + position, count: length)
                    add(record, readable: size - position, isTombstone: false)
                    position += length
                    index += 1
                }
            }
        }
        return (parser.finish(), schemaMismatches)
    }

    /// Puts the column's default, or NULL, into the rows that the values lack.
    private func filling(_ values: Column, ofColumn index: Int, at schemaMismatches: [Int]) -> Column {
        guard !schemaMismatches.isEmpty else { return values }
        let column: ColumnSchema = table.columns[index]
        let missing: Expression = column.defaultValue ?? .literal(.null, type: column.type)
        var errors: [RowError] = []
        let fallback: Column = SchemaVersionReader.compile(missing.at(clock: .timestamptz(appendTime)))
            .evaluate([], count: 1, errors: &errors)
        var passed: Int = 0
        let rows: [Int32] = (0..<values.count + schemaMismatches.count).map { row in
            guard passed < schemaMismatches.count, schemaMismatches[passed] == row else { return Int32(row - passed) }
            passed += 1
            return Int32(values.count)
        }
        return rows.withUnsafeBufferPointer { Column.concatenating([values, fallback]).gather($0) }
    }
}
