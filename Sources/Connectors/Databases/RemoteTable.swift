internal import Actors
internal import Dataflow
internal import Reading

// Describes a table in PostgreSQL or MySQL, as that database's catalogue shows it. Sources store such a description and
// compare it with newer ones to notice schema changes. In this file, "the log" is the database's own change log.

/// A column of a database's table.
struct RemoteColumn: Sendable, Equatable, Codable {
    var name: String
    /// The column's id, which stays the same when the column is renamed.
    var id: Int
    /// The column's type, as the database names it.
    var declared: String
    /// The type that holds the column's values in Dataprism.
    var type: DataType
    var modifier: TypeModifier?
    /// Whether the database's log has the column's values.
    var isLogged: Bool = true
    /// The character set of its values in that log, if they are not in UTF-8.
    var charset: String?
    /// A text that changes with each statement that alters the column.
    var stamp: String?
    /// The texts of an `enum` or a `set`, if ``declared`` does not spell them exactly.
    var labels: [String]?
    /// The ``ownType`` of a PostgreSQL column.
    var postgresOwnType: TypeModifier?

    /// Returns the column as Dataprism declares it. Only a key column is NOT NULL, because the database may allow NULL
    /// later, and leaves large values out of its log.
    func schema(isKey: Bool = false) -> ColumnSchema {
        ColumnSchema(name: name, type: type, modifier: modifier, isNullable: !isKey)
    }

    var isVector: Bool { ["vector", "halfvec"].contains(declared.prefix { $0 != "(" }.split(separator: ".").last) }

    /// The first word of ``declared``.
    var family: Substring { declared.prefix { $0.isLetter || $0.isNumber } }
}

/// A table of a database, as its catalogue describes it.
struct RemoteTable: Sendable, Equatable, Codable {
    var schema: String
    var name: String
    /// Distinguishes the table from an earlier table of the same name. The id is 0 if the database has no such number.
    var id: UInt32 = 0
    var columns: [RemoteColumn] = []
    /// The names of the columns that identify a row. Empty if there are none.
    var key: [String] = []
    /// The columns of each unique index.
    var uniques: [[String]]?
    /// Versions of things in the catalogue. If one changes, rows may have changed without a trace in the log.
    var versions: [String: String]?
    /// How many more columns its rows may have in the log, for the server's own use.
    var hiddenCount: Int?
    /// The columns that the log names for a row that is changed or deleted.
    var identity: [String] = []
    /// The file in which the database stores the rows of each partition.
    var files: [String: String] = [:]
    /// The partitions that may have had rows when they were attached.
    var attached: [String] = []
    /// For each column that was added without a rewrite, by id: its value in the earlier rows, unless that is NULL. The
    /// value is nil if the partitions differ.
    var fillings: [Int: String?]?
    /// The highest id that a column has ever had.
    var lastID: Int?
    /// Whether it has children whose rows are not its own.
    var excludesChildren: Bool = false
    /// Why its changes cannot be captured, and what to do.
    var obstacle: String?
    /// Why the server would refuse its users' updates if the log had them, and what to do. ``identity`` is empty then.
    var identityProblem: String?
    /// Describes the changes of this table that the database's log lacks.
    var caveat: String?

    var fullName: String { "\(schema).\(name)" }

    /// Whether an index lets no two rows have the same values in these columns.
    func keepsUnique(_ names: [String]) -> Bool {
        (uniques ?? [key]).contains { !$0.isEmpty && $0.allSatisfy(names.contains) }
    }

    /// Finds a column by name. If no column has exactly this name, the search ignores the case of letters.
    subscript(name: String) -> RemoteColumn? {
        columns.first { $0.name == name } ?? columns.first { $0.name.lowercased() == name.lowercased() }
    }

    /// The parts of `schema.table`, without the quotes that they may have.
    static func parts(of name: String) -> [String] {
        var (parts, quote): ([String], Character?) = ([""], nil)
        var previous: Character?
        for letter in name {
            if letter == quote {
                quote = nil
            } else if quote == nil, letter == "\"" || letter == "`" {
                if previous == letter { parts[parts.count - 1].append(letter) }
                quote = letter
            } else if quote == nil, letter == "." {
                parts.append("")
            } else {
                parts[parts.count - 1].append(letter)
            }
            previous = letter
        }
        return parts
    }
}
