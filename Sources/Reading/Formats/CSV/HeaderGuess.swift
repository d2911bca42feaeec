/// When Dataprism proposes a table for an unknown CSV file (``InputDescription``), it must find the column names first.
/// The file may have no header, a title above the header, or a header of two rows, such as names above units. This type
/// guesses which lines are the header, mainly by looking for words above columns of numbers or dates.
struct HeaderGuess {
    /// The records that name the columns: none, one or two. Those above them are a title.
    private(set) var rows: Range<Int> = 0..<0
    /// All records with `width` fields each. nil for one that has too few or too many, such as a title.
    private let records: [[FieldText]?]
    /// The columns in which some record has a text. Spreadsheets also save columns that have none.
    private let used: [Int]
    private let width: Int

    /// What people write for a missing value. Such a word among numbers is data, and no unit.
    private static let placeholders: Set<String> = [
        "", "na", "nan", "nd", "ka", "x", "none", "null", "nil", "unknown", "missing", "pending", "tbd",
    ]

    /// nil if no record has `width` fields of which enough are filled.
    ///
    /// - Parameter hasHeader: the option `header`. If it is true, exactly one record names the columns.
    init?(_ all: [[FieldText]], width: Int, hasHeader: Bool?) {
        let usual: [[FieldText]] = all.filter { $0.count == width }
        let used: [Int] = (0..<width).filter { index in usual.contains { !$0[index].isBlank } }
        let blank = FieldText(bytes: [], isQuoted: false)
        self.width = width
        self.used = used
        // Some programs end only the header with a delimiter, and some only the other lines.
        records = all.map { record in
            guard record.count > used.last ?? 0, record.dropFirst(width).allSatisfy(\.isBlank) else { return nil }
            return Array((record + Array(repeating: blank, count: width)).prefix(width))
        }
        let first: Int? = records.firstIndex { $0.map { 2 * $0.count { !$0.isBlank } >= used.count } == true }
        guard let first else { return nil }
        rows = hasHeader.map { first..<first + ($0 ? 1 : 0) } ?? guessRows(from: first)
    }

    /// The title of each column, or an empty text.
    var titles: [String] {
        let header: [[String]] = records[rows].map { ($0 ?? []).map(\.string) }
        return header.count == 2
            ? HeaderMatch.titles(upper: header[0], lower: header[1])
            : header.first ?? Array(repeating: "", count: width)
    }

    var data: [[FieldText]] { data(from: rows.upperBound) }

    private func data(from start: Int) -> [[FieldText]] { records.dropFirst(start).compactMap { $0 } }

    // MARK: Which records

    /// - Parameter first: the first record that has a text in at least half of the columns.
    private func guessRows(from first: Int) -> Range<Int> {
        guard let record: [FieldText] = records[first] else { return first..<first }
        if first + 2 < records.count, let next: [FieldText] = records[first + 1] {
            let columns: [Column] = columns(from: first + 2)
            if areNames(next, over: columns) {
                if isTitle(record, above: next, columns) { return first + 1..<first + 2 }
                if areNames(record, over: columns), continuesHeader(next, below: record, columns) {
                    return first..<first + 2
                }
            }
        }
        guard isHeader(record, over: columns(from: first + 1)) else { return first..<first }
        // Names such as Q1, Q2, Q1, Q2 need the few names of groups above them.
        if first > 0, !namesEachColumnOnce(record),
            records[first - 1]?.dropFirst().contains(where: { !$0.isBlank }) == true
        {
            return first - 1..<first + 1
        }
        return first..<first + 1
    }

    private func isHeader(_ record: [FieldText], over columns: [Column]) -> Bool {
        guard areNames(record, over: columns) else { return false }
        if columns.contains(where: { $0.hasValues && !record[$0.index].isBlank }) { return true }
        // Above columns of words, only the look of a record tells names from data.
        let named: [Column] = columns.filter { !record[$0.index].isBlank }
        return Set(named.map { record[$0.index].string }).count == named.count
            && named.allSatisfy { column in
                let name: FieldText = record[column.index]
                let isQuestion: Bool = name.bytes.contains(UInt8(ascii: "?"))
                let looksLikeName: Bool =
                    name.bytes.count <= 40
                    || !column.cells.isEmpty
                        && (isQuestion || column.cells.allSatisfy { 2 * $0.bytes.count < name.bytes.count })
                return looksLikeName && !ColumnName.folded(name.string).isEmpty
            }
    }

    /// Whether a record such as `Exported by,Ada,,` stands above one that names all columns by itself.
    private func isTitle(_ record: [FieldText], above next: [FieldText], _ columns: [Column]) -> Bool {
        !record[used[0]].isBlank && record[used[used.count - 1]].isBlank && namesEachColumnOnce(next)
            && !words(of: next, aboveValuesIn: columns).isEmpty
    }

    /// Whether `lower` has names within groups, or units. A record of data must not be taken for that, because it would
    /// be lost.
    private func continuesHeader(_ lower: [FieldText], below upper: [FieldText], _ columns: [Column]) -> Bool {
        let words: [String] = words(of: lower, aboveValuesIn: columns)
        let leavesOutFilledColumn: Bool = columns.contains { $0.isFilled && lower[$0.index].isBlank }
        let gaps: [Int] = used.dropFirst().filter { upper[$0].isBlank }
        let names: [String] = used.map { upper[$0].string }.filter { !$0.isEmpty }
        if !gaps.isEmpty, gaps.allSatisfy({ !lower[$0].isBlank }), leavesOutFilledColumn { return true }
        if !words.isEmpty, !gaps.isEmpty || Set(names).count < names.count { return true }
        let labels: [Column] = columns.filter { !$0.hasValues && $0.isFilled }
        let hasLabel: Bool = labels.contains { !lower[$0.index].isBlank }
        let units: Int = columns.count { $0.hasValues && Self.isUnit(lower[$0.index]) }
        return units > 0 || Set(words).count > 1 || !hasLabel && words.count > (leavesOutFilledColumn ? 0 : 1)
    }

    // MARK: Cells

    /// What the data has in one column.
    private struct Column {
        let index: Int
        /// The cells that are not blank.
        let cells: [FieldText]
        /// Whether each record has a text here.
        let isFilled: Bool
        /// Whether the cells are numbers, codes, dates or the like, and not words.
        let hasValues: Bool
    }

    private func columns(from start: Int) -> [Column] {
        let data: [[FieldText]] = data(from: start)
        return used.map { index in
            let cells: [FieldText] = data.map { $0[index] }.filter { !$0.isBlank }
            return Column(
                index: index, cells: cells, isFilled: !cells.isEmpty && cells.count == data.count,
                hasValues: !cells.isEmpty && Self.areValues(cells))
        }
    }

    /// Names are words. In a table with a column for each year or day, they are also years or dates above other values.
    private func areNames(_ record: [FieldText], over columns: [Column]) -> Bool {
        let values: [Column] = columns.filter { column in
            let cell: FieldText = record[column.index]
            // The words `true` and `false` are names above numbers.
            let isWord: Bool = cell.string.allSatisfy(\.isLetter) && column.cells.contains(where: ValueGuess.isNumber)
            return !cell.isBlank && !isWord && Self.areValues([cell])
        }
        return values.isEmpty
            || values.count > 1
                && values.allSatisfy {
                    $0.hasValues && Self.isPeriod(record[$0.index]) && !$0.cells.contains(where: Self.isPeriod)
                }
    }

    private func namesEachColumnOnce(_ record: [FieldText]) -> Bool {
        Set(used.filter { !record[$0].isBlank }.map { record[$0].string }).count == used.count
    }

    /// The words that a record has in columns of values.
    private func words(of record: [FieldText], aboveValuesIn columns: [Column]) -> [String] {
        columns.filter(\.hasValues).map { record[$0.index] }.filter { cell in
            !Self.areValues([cell]) && !Self.placeholders.contains(HeaderMatch.word(cell.string))
        }.map(\.string)
    }

    private static func areValues(_ cells: [FieldText]) -> Bool {
        cells.allSatisfy(ValueGuess.isNumber) || ValueGuess.type(of: cells, named: "").0 != .text
    }

    private static func isPeriod(_ cell: FieldText) -> Bool {
        Int(cell.string).map { (1900...2100).contains($0) } ?? (ValueGuess.type(of: [cell], named: "").0 == .date)
    }

    /// Whether a cell is a unit beyond doubt, such as `%`, `°C` or `[kg]`.
    private static func isUnit(_ cell: FieldText) -> Bool {
        let text: String = cell.string
        guard !cell.bytes.contains(where: { $0 &- 0x30 <= 9 }) else { return false }
        return ["%", "€", "$", "£"].contains(text) || text.first == "°"
            || (text.first == "[" || text.first == "(") && !placeholders.contains(HeaderMatch.word(text))
    }
}
