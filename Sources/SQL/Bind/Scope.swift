internal import Dataflow

/// The columns that names in an expression can refer to while it is bound. They come from the elements of FROM, in the
/// order of the plan's output, so finding a name also gives the column's number in the plan.
struct Scope {
    struct Column {
        /// The alias or name of its element. nil if there is none.
        var table: String?
        var name: String
        var type: DataType
        var isNullable: Bool
        /// It can be used by name but is not part of `*`: a source's metadata, or the second column of USING.
        var isHidden = false
        /// It can only be used with its table's name: the second column of USING.
        var isMerged = false
        /// Whether it belongs to the primary key of its table.
        var isKey = false
        /// Whether it is a function's only column. The function's alias alone then stands for it.
        var isWhole = false
        /// Whether its row may be missing, because an outer join may leave it out.
        var isOptional = false
        /// Whether it is never NULL if its row exists.
        var isFirm = false
        var label: TypeLabel = TypeLabel()
        /// The schema of its relation, which may stand before the table's name. nil if the element has an alias.
        var schema: String?
        /// Why the client may not read it. nil if it may.
        var refusal: String?
        /// Its place in its element. USING moves columns, but `t.*` keeps their order.
        var rank: Int = 0
        /// Set if the system columns of its element are computed from it.
        var anchor: SystemColumns.Anchor?
        /// The relation's column that this one is. Set only while a ``ReferenceRecorder`` listens.
        var origin: ColumnOrigin?

        func check(at location: Int?) throws(Failure) {
            if let refusal { throw Failure(.insufficientPrivilege, "permission denied: \(refusal)", at: location) }
        }

        /// Whether `qualifier.column` can mean it.
        func belongs(to qualifier: String) -> Bool {
            guard let table else { return false }
            if table == qualifier { return true }
            guard qualifier.hasSuffix(".\(table)") else { return false }
            return schema == Scope.anySchema || qualifier == "\(schema ?? Namespace.standard).\(table)"
        }
    }

    /// The schema that a name without a schema gets in a stored view, because the relation may have been moved since
    /// the view was created.
    static let anySchema: String = ""

    var columns: [Column] = []

    func has(_ qualifier: String) -> Bool { columns.contains { $0.belongs(to: qualifier) } }

    var tables: [String] {
        var names: [String] = []
        for column in columns {
            if let table = column.table, !names.contains(table) { names.append(table) }
        }
        return names
    }

    /// - Parameter namesakes: the indexes of all columns that have this name.
    func find(qualifier: String?, name: String, among namesakes: [Int], at location: Int) throws(Failure) -> Int {
        let matches: [Int] = namesakes.filter { qualifier.map(columns[$0].belongs) ?? !columns[$0].isMerged }
        if matches.count == 1 {
            try columns[matches[0]].check(at: location)
            return matches[0]
        }
        let shown = qualifier.map { "\($0).\(name)" } ?? name
        if matches.count > 1 {
            throw Failure(.ambiguousColumn, "column reference \"\(name)\" is ambiguous", at: location)
        }
        if let qualifier, !has(qualifier) {
            throw Failure(
                .undefinedTable, "missing FROM-clause entry for table \"\(qualifier)\"", at: location,
                hint: Suggestion.hint(for: qualifier, among: tables))
        }
        let candidates = columns.filter { qualifier.map($0.belongs) ?? true }
        let nearest = Suggestion.nearest(to: name, among: candidates.map(\.name))
        let owner = nearest.flatMap { found in candidates.first { $0.name == found }?.table }
        throw Failure(
            .undefinedColumn, qualifier == nil ? "column \"\(name)\" does not exist" : "column \(shown) does not exist",
            at: location,
            hint: nearest.map { name in
                "Perhaps you meant to reference the column \"\(owner.map { "\($0).\(name)" } ?? name)\"."
            })
    }

    /// The column that a function's alias stands for.
    func whole(_ alias: String) -> Int? {
        let matches = columns.indices.filter { columns[$0].isWhole && columns[$0].table == alias }
        return matches.count == 1 ? matches[0] : nil
    }

    /// The columns of `*` or `t.*`.
    func star(_ qualifier: String?, at location: Int) throws(Failure) -> [Int] {
        if let qualifier, !has(qualifier) {
            throw Failure(
                .undefinedTable, "missing FROM-clause entry for table \"\(qualifier)\"", at: location,
                hint: Suggestion.hint(for: qualifier, among: tables))
        }
        if qualifier == nil, columns.isEmpty {
            throw Failure(.syntaxError, "SELECT * with no tables specified is not valid", at: location)
        }
        let all: [Int] = columns.indices.filter { index in
            let column = columns[index]
            if let qualifier { return column.belongs(to: qualifier) && (!column.isHidden || column.isMerged) }
            return !column.isHidden
        }
        for index in all { try columns[index].check(at: location) }
        return qualifier == nil ? all : all.sorted { columns[$0].rank < columns[$1].rank }
    }
}
