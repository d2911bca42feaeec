/// Parses an `ALTER TABLE` from MySQL's binary log, to decide whether a source that follows the table can go on without
/// copying the table again.
///
/// The binary log has no row events for the values that such a statement changes. Adding an index changes none, but
/// changing a column's type may change all. So a clause counts as understood only if all of it has a form that is
/// listed here. Any other clause is ``Clause/unknown``, and causes a new copy. The type also tells which columns are
/// added, dropped or renamed, and which value old rows get in a new column. ``StatementEffects`` acts on the result.
struct LoggedAlteration {
    enum Clause {
        /// The clause changes an option or a default, or adds an index or a constraint.
        case keepsColumns
        case dropsIndex
        /// `value` is what the existing rows get, if that is certain.
        case addsColumn(name: String, value: Constant?)
        case dropsColumn(name: String)
        case renamesColumn(from: String, to: String)
        /// The clause redefines a column as an `enum` or a `set`, in the same position and with the same name.
        case listsLabels(column: String, labels: [String], isNotNull: Bool)
        case addsPartitions(names: [String])
        /// The clause moves rows between partitions, and the server loses no row.
        case movesRows
        /// The clause drops or truncates partitions.
        case emptiesPartitions(names: [String])
        case unknown
    }

    enum Constant {
        case null
        case integer(String)
        case string(String)
    }

    private typealias Tokens = ArraySlice<StatementToken>

    private(set) var clauses: [Clause] = []
    /// Whether it adds a foreign key that changes rows of the table.
    private(set) var addsCascade = false
    /// In MariaDB, a default that a statement sets also fills a column which the same statement adds.
    private var altersDefaults = false
    /// MariaDB may keep a hidden column for a unique index, and may drop it again when it rebuilds the table.
    private let mayAddHiddenColumn: Bool
    private let client: ClientSettings

    /// The options of a table, or of the statement, that change no value. Each has one token as its value.
    private static let harmlessOptions: Set<String> = [
        "ALGORITHM", "LOCK", "COMMENT", "AUTO_INCREMENT", "ROW_FORMAT", "KEY_BLOCK_SIZE", "CHARSET", "COLLATE",
        "STATS_AUTO_RECALC", "STATS_PERSISTENT", "STATS_SAMPLE_PAGES",
    ]
    /// The words after `ADD` that begin an index or a constraint.
    private static let constraintWords: Set<String> = [
        "INDEX", "KEY", "UNIQUE", "FULLTEXT", "SPATIAL", "CONSTRAINT", "FOREIGN", "CHECK",
    ]

    /// Makes an alteration with one clause, for `CREATE INDEX` and `DROP INDEX`.
    init(only clause: Clause, isUnique: Bool, client: ClientSettings) {
        mayAddHiddenColumn = client.isMariaDB && isUnique
        clauses = [clause]
        self.client = client
    }

    /// Parses the clauses of an `ALTER TABLE`.
    ///
    /// - Parameter tokens: the tokens after the table's name.
    ///
    /// - Parameter ignoresErrors: with `IGNORE`, the server deletes the rows that do not fit.
    init(_ tokens: ArraySlice<StatementToken>, ignoresErrors: Bool, client: ClientSettings) {
        self.client = client
        mayAddHiddenColumn = client.isMariaDB && (tokens.has("UNIQUE") || tokens.has("HASH"))
        addsCascade = tokens.definesCascade
        var rest: Tokens = tokens
        if rest.skip("WAIT") { rest = rest.dropFirst() } else { rest.skip("NOWAIT") }
        while !rest.isEmpty {
            // A clause about partitions is the last one, and has commas of its own.
            if rest.keyword(at: 1) == "PARTITION", rest.keyword(at: 2) != "BY" {
                clauses.append(Self.partitionClause(rest))
                break
            }
            let item: Tokens = rest.takeListItem()
            if item.keyword(at: 0) == "ALTER" { altersDefaults = true }
            clauses += item.has("PARTITION") || item.has("VERSIONING") ? [.unknown] : Self.clauses(of: item)
        }
        if ignoresErrors { clauses.append(.unknown) }
    }

    // MARK: Parsing

    private static func clauses(of item: Tokens) -> [Clause] {
        var rest: Tokens = item
        if rest.skip("ADD") { return additions(rest) }
        if rest.skip("DROP") { return [removal(rest)] }
        if rest.skip("RENAME", "INDEX") || rest.skip("RENAME", "KEY") { return [.keepsColumns] }
        if rest.skip("ALTER") {
            return [
                ["DEFAULT", "VISIBLE", "INVISIBLE", "IGNORED", "ENFORCED"].contains(where: rest.has)
                    ? .keepsColumns : .unknown
            ]
        }
        guard ["RENAME", "CHANGE", "MODIFY"].contains(item.keyword(at: 0)) else {
            return [hasOnlyHarmlessOptions(item) ? .keepsColumns : .unknown]
        }
        let verb: String = rest.removeFirst().keyword
        guard rest.skip("COLUMN") || verb != "RENAME" else { return [.unknown] }
        rest.skip("IF", "EXISTS")
        guard let name: String = rest.takeName() else { return [.unknown] }
        rest.skip("TO")
        guard let newName: String = verb == "MODIFY" ? name : rest.takeName() else { return [.unknown] }
        guard verb != "RENAME" else { return [.renamesColumn(from: name, to: newName)] }
        return name == newName ? [labelList(of: name, rest)] : [.renamesColumn(from: name, to: newName), .unknown]
    }

    /// Returns whether `item` consists only of harmless table options. Options may follow each other without commas.
    private static func hasOnlyHarmlessOptions(_ item: Tokens) -> Bool {
        var rest: Tokens = item.filter { $0.keyword != "=" }[...]
        while !rest.isEmpty {
            if rest.skip("FORCE") || rest.skip("ENABLE", "KEYS") || rest.skip("DISABLE", "KEYS") { continue }
            rest.skip("DEFAULT")
            if rest.skip("ENGINE") {
                guard rest.popFirst()?.text.uppercased() == "INNODB" else { return false }
            } else {
                guard rest.skip("CHARACTER", "SET") || harmlessOptions.contains(rest.popFirst()?.keyword ?? "") else {
                    return false
                }
                rest = rest.dropFirst()
            }
        }
        return true
    }

    private static func additions(_ tokens: Tokens) -> [Clause] {
        var rest: Tokens = tokens
        // A primary key or a period turns NULL into zero.
        guard !rest.has("PRIMARY"), !rest.skip("PERIOD", "FOR"), !rest.skip("PERIOD", "IF") else { return [.unknown] }
        if constraintWords.contains(rest.keyword(at: 0)) { return [.keepsColumns] }
        rest.skip("COLUMN")
        let mayExist: Bool = rest.skip("IF", "NOT", "EXISTS")
        if rest.skip("(") {
            var list: Tokens = rest.dropLast()
            var all: [Clause] = []
            while !list.isEmpty { all += additions(list.takeListItem()) }
            return mayExist ? all + [.unknown] : all
        }
        // In a column's definition, KEY alone is a primary key.
        guard let name: String = rest.takeName(), !rest.has("KEY") || rest.has("UNIQUE") else { return [.unknown] }
        guard !mayExist, let type: String = rest.popFirst()?.keyword, type != "SERIAL" else {
            return [.addsColumn(name: name, value: nil)]
        }
        if rest.skip("(") { rest = rest.drop { $0.keyword != ")" }.dropFirst() }
        guard let attributes = ColumnAttributes(rest) else { return [.addsColumn(name: name, value: nil)] }
        return [.addsColumn(name: name, value: attributes.defaultValue ?? (attributes.isNotNull ? nil : .null))]
    }

    private static func removal(_ tokens: Tokens) -> Clause {
        var rest: Tokens = tokens
        if rest.skip("FOREIGN", "KEY") || rest.skip("CHECK") { return .keepsColumns }
        if rest.skip("INDEX") || rest.skip("KEY") || rest.skip("CONSTRAINT") {
            return rest.contains { $0.text.uppercased() == "PRIMARY" } ? .unknown : .dropsIndex
        }
        rest.skip("COLUMN")
        rest.skip("IF", "EXISTS")
        guard let name: String = rest.takeName(), rest.isEmpty || rest.skip("RESTRICT") || rest.skip("CASCADE") else {
            return .unknown
        }
        return .dropsColumn(name: name)
    }

    private static func labelList(of column: String, _ definition: Tokens) -> Clause {
        var rest: Tokens = definition
        guard rest.skip("ENUM", "(") || rest.skip("SET", "(") else { return .unknown }
        var labels: [String] = []
        repeat {
            guard let label: String = rest.takeString() else { return .unknown }
            labels.append(label)
        } while rest.skip(",")
        guard rest.skip(")"), let attributes = ColumnAttributes(rest), !attributes.hasPlace else { return .unknown }
        return .listsLabels(column: column, labels: labels, isNotNull: attributes.isNotNull)
    }

    private static func partitionClause(_ tokens: Tokens) -> Clause {
        var rest: Tokens = tokens.dropFirst(2)
        switch tokens.keyword(at: 0) {
        case "ANALYZE", "CHECK", "OPTIMIZE", "REBUILD": return .keepsColumns
        case "COALESCE": return .movesRows
        // New ranges must cover the old ones. New lists need not, and the server deletes the rows that they leave out.
        case "REORGANIZE": return (0..<rest.count).contains { isRangeBound(rest.dropFirst($0)) } ? .movesRows : .unknown
        case "ADD":
            // With IF NOT EXISTS, the partition may be an old one that has rows.
            guard rest.skip("(") else { return .movesRows }
            return .addsPartitions(
                names: zip(rest, rest.dropFirst()).filter { $0.0.keyword == "PARTITION" }.map(\.1.text))
        case "DROP", "TRUNCATE":
            rest.skip("IF", "EXISTS")
            guard !rest.has("ALL") else { return .unknown }
            return .emptiesPartitions(names: rest.filter { $0.keyword != "," }.map(\.text))
        default: return .unknown
        }
    }

    private static func isRangeBound(_ tokens: Tokens) -> Bool {
        tokens.starts(with: ["VALUES", "LESS", "THAN"]) { $0.keyword == $1 }
    }

    /// The attributes that follow the type in a column's definition.
    private struct ColumnAttributes {
        var isNotNull = false
        var defaultValue: Constant?
        /// Whether the definition has `FIRST` or `AFTER`.
        var hasPlace = false

        /// nil if there is any other attribute, or a default that is no plain constant.
        init?(_ tokens: Tokens) {
            var rest: Tokens = tokens
            while !rest.isEmpty {
                if rest.skip("NOT", "NULL") {
                    isNotNull = true
                } else if rest.skip("DEFAULT") {
                    defaultValue = Self.takeConstant(&rest)
                    if defaultValue == nil { return nil }
                } else if rest.skip("FIRST") {
                    hasPlace = true
                } else if rest.skip("AFTER") {
                    hasPlace = true
                    rest = rest.dropFirst()
                } else if rest.skip("COMMENT") || rest.skip("COLLATE") || rest.skip("CHARSET")
                    || rest.skip("CHARACTER", "SET")
                {
                    rest = rest.dropFirst()
                } else if !rest.skip("NULL"), !rest.skip("UNSIGNED") {
                    return nil
                }
            }
        }

        private static func takeConstant(_ rest: inout Tokens) -> Constant? {
            if rest.skip("NULL") { return .null }
            if let text: String = rest.takeString() { return .string(text) }
            let sign: String = rest.skip("-") ? "-" : ""
            return Int(sign + (rest.popFirst()?.keyword ?? "")).map { .integer("\($0)") }
        }
    }

    // MARK: Effects

    var columnChanges: TableBinding.Alteration {
        var changes = TableBinding.Alteration()
        for clause in clauses {
            if case .renamesColumn(let old, let new) = clause { changes.renamed[new.uppercased()] = old.uppercased() }
            if case .dropsColumn(let name) = clause { changes.dropped.insert(name.uppercased()) }
        }
        return changes
    }

    /// Returns the value that existing rows get in each added column, by the column's name in capitals. Columns whose
    /// value is not certain are left out.
    func addedValues(in table: RemoteTable) -> [String: String?] {
        var values: [String: String?] = [:]
        for case .addsColumn(let name, let value?) in clauses where !altersDefaults {
            // Under some settings, a timestamp gets the present time without a default.
            guard let column: RemoteColumn = table[name], column.family != "timestamp" else { continue }
            let isInteger: Bool = column.family.hasSuffix("int")
            switch value {
            case .null: values[name.uppercased()] = .some(nil)
            case .integer(let text): if isInteger { values[name.uppercased()] = text }
            case .string(let text):
                let isPlain: Bool =
                    text.last != " " && text.utf8.allSatisfy { (0x20..<0x7F).contains($0) && $0 != 0x5C }
                    && !(text.isEmpty && client.readsEmptyStringAsNull)
                if isInteger ? Int(text).map({ "\($0)" }) == text : column.family == "varchar" && isPlain {
                    values[name.uppercased()] = text
                }
            }
        }
        return values
    }

    /// Whether each column that stays certainly keeps its values. Partitions and indexes are left to the caller.
    ///
    /// - Parameters:
    ///   - old: the last description before the stream reached the statement.
    ///   - new: the present description. Both may show later statements too.
    func keepsValues(from old: RemoteTable, to new: RemoteTable) -> Bool {
        clauses.allSatisfy { clause in
            switch clause {
            case .unknown: return false
            // A column that is still there was added again.
            case .dropsColumn(let name): return new[name] == nil
            case .listsLabels(let name, let labels, let isNotNull):
                let listed: [[UInt8]] = labels.map { Array($0.utf8) }
                guard let was: RemoteColumn = old[name], let now: RemoteColumn = new[name], was.family == now.family,
                    now.labelTexts.starts(with: listed), now.labelTexts.starts(with: was.labelTexts)
                else { return false }
                // Outside strict mode, the server empties the values that the list lacks, and replaces NULL.
                return client.isStrict || !isNotNull && listed.starts(with: was.labelTexts)
            default: return true
            }
        }
    }

    /// Whether the row events around this statement are decoded correctly with the table's present description from the
    /// catalogue. They are not if the description already shows a later statement that has moved columns.
    ///
    /// - Parameter oldIsAhead: whether `old` was taken after this statement. The rows before the statement were then
    /// decoded with `old`.
    func fitsDescriptions(_ old: RemoteTable, _ new: RemoteTable, oldIsAhead: Bool) -> Bool {
        // Rows from before a new column are too short for the description, which is noticed. But the server's hidden
        // columns come last, and would pass for new ones.
        let hasHiddenColumns: Bool = mayAddHiddenColumn || old.hiddenCount != 0 || new.hiddenCount != 0
        var added: [String] = []
        for clause in clauses {
            switch clause {
            case .addsColumn(let name, _): added.append(name)
            case .dropsColumn, .renamesColumn, .dropsIndex: if oldIsAhead { return false }
            default: break
            }
        }
        if oldIsAhead { return !mayAddHiddenColumn && (added.isEmpty || !hasHiddenColumns) }
        let changes: TableBinding.Alteration = columnChanges
        let kept: [String] = old.columns.map { $0.name.uppercased() }.filter { !changes.dropped.contains($0) }.map {
            name in changes.renamed.first { $0.value == name }?.key ?? name
        }
        return new.columns.map { $0.name.uppercased() }.filter(kept.contains) == kept
            && added.allSatisfy { new[$0] != nil }
            && (!hasHiddenColumns || new.columns.count == kept.count + added.count)
    }
}

extension RemoteColumn {
    /// The labels of an `enum` or a `set` of MySQL, in their order.
    var labelTexts: [[UInt8]] { labels?.map { Array($0.utf8) } ?? BinlogValues.labels(in: declared) }

    /// Whether this is the same `enum` or `set` of MySQL, with more labels at its end.
    func appendsLabels(to was: RemoteColumn) -> Bool {
        ["enum", "set"].contains(family) && family == was.family && labelTexts.starts(with: was.labelTexts)
    }
}
