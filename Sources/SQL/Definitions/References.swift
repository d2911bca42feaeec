internal import Dataflow

// Records which relations and columns the names in a CREATE statement refer to, and where these names stand in the
// text. Renames, drops and comparisons of definitions rely on this record instead of searching the text for words.

/// A column of a relation, as one mention of that relation in a query gives it. The two sides of a self-join have different ones.
struct ColumnOrigin: Hashable, Sendable {
    /// The location of the relation's name. It is a key of ``References/reads``.
    var read: Int
    /// The column's index in the relation. A table's metadata follows its declared columns.
    var index: Int

    /// The ``read`` of the row that a policy judges. The text has no name for it.
    static let ownRow: Int = -1
}

/// What the names in the text of a definition stand for, as the binder has resolved them.
///
/// A word that is not listed here names nothing in the catalog, whatever it looks like: it is an alias, a keyword, a field of
/// `extract`, or the name of an argument. The keys of the dictionaries are the locations at which the names begin.
struct References {
    /// A mention of a relation whose rows the query reads.
    struct Read {
        enum Position: Sendable {
            /// An element of FROM, with its alias.
            case item(AliasSyntax?)
            /// The first argument of a window or a processor, with the alias of that call.
            case argument(callLocation: Int, AliasSyntax?)
        }

        let relation: Relation
        let name: NameSyntax
        let range: Range<Int>
        var position: Position = .item(nil)
    }

    /// A column that a query can see.
    struct Column {
        /// The alias or name of its element of FROM. nil if there is none.
        let table: String?
        /// The column's name in the query. An alias may have replaced the one that it has in its relation.
        let name: String
        /// The relation's column behind this one. nil for a column that the query computes itself, as in a sub-query.
        let origin: ColumnOrigin?
    }

    /// The name of a column in the text.
    struct ColumnName {
        let column: Column
        /// The range of the last identifier.
        let range: Range<Int>
        /// The identifiers before the last one, such as `shop` and `orders`.
        let qualifiers: [SourceText.NamePart]
    }

    /// A `*` in a select list, or the keyword of `TABLE name`.
    struct Star {
        let range: Range<Int>
        let columns: [Column]
        /// Whether the columns need the names of their tables when they are written out.
        let isQualified: Bool
        let isKeyword: Bool
    }

    /// Something in the catalog whose columns play no part.
    enum Object: Hashable {
        case relation(RelationID)
        case deadLetters(of: RelationID)
        case type(RelationID)
        case function(RelationID)
    }

    var reads: [Int: Read] = [:]
    var columnNames: [Int: ColumnName] = [:]
    var stars: [Int: Star] = [:]
    var objects: [Int: Object] = [:]
    /// The columns that are used without a name of their own in the text, as by `USING` and `NATURAL`.
    var implied: [ColumnOrigin] = []
    /// The reads that stand for whole rows, as in `to_jsonb(orders)`. As in PostgreSQL, such a row has whatever columns its
    /// relation has at the time, and depends on none of them.
    var wholeRows: Set<Int> = []
    /// The names of the columns of each SELECT, in the order in which they were bound.
    var outputs: [[String]] = []
    /// The names that items of select lists have got for want of an alias, by the locations of their expressions.
    var derivedNames: [Int: String] = [:]

    /// The mentions of a relation, in the order of the text.
    func reads(of relation: RelationID) -> [Read] {
        reads.values.filter { $0.relation.id == relation }.sorted { $0.range.lowerBound < $1.range.lowerBound }
    }

    /// All columns of relations that the text depends on.
    var usedColumns: Set<ColumnOrigin> {
        Set(columnNames.values.compactMap(\.column.origin) + stars.values.flatMap(\.columns).compactMap(\.origin))
            .union(implied)
    }

    /// The indexes of a relation's columns that the text depends on.
    func usedColumns(of relation: RelationID) -> Set<Int> {
        Set(usedColumns.filter { reads[$0.read]?.relation.id == relation }.map(\.index))
    }

    /// For each key of ``reads``, the number of reads before it. Unlike a location, it is the same after an edit of the text.
    var readNumbers: [Int: Int] {
        Dictionary(uniqueKeysWithValues: reads.keys.sorted().enumerated().map { ($1, $0) })
    }

    /// Whether an edited text uses the same columns in the same order as this one, and gives its results the same names.
    /// A star counts as the columns that it stands for.
    func resolvesAlike(_ other: References) -> Bool {
        outputs == other.outputs && originsInOrder == other.originsInOrder
    }

    /// These references without the stars, and without the results that stars give.
    var withoutStars: References {
        var rest: References = self
        rest.stars = [:]
        rest.outputs = []
        return rest
    }

    private var originsInOrder: [ColumnOrigin?] {
        let named: [Int: [Column]] = columnNames.mapValues { [$0.column] }.merging(stars.mapValues(\.columns)) { $1 }
        let numbers: [Int: Int] = readNumbers
        let origins: [ColumnOrigin?] = named.sorted { $0.key < $1.key }.flatMap(\.value).map(\.origin) + implied
        return origins.map { origin in
            origin.map { ColumnOrigin(read: numbers[$0.read] ?? ColumnOrigin.ownRow, index: $0.index) }
        }
    }
}
