/// Files and requests for the same table can be written differently: with commas or semicolons, with or without a
/// header, as JSON lines or as one array. An `InputLayout` records these facts for one input, including which field
/// belongs to which column.
///
/// The table's ``RecordFormat`` detects the layout from the first bytes, and its reader follows it. A file source
/// stores the layout with its position, so that it can go on in the middle of a file. *The first rules*, below, are the
/// parsing rules that tables from the earliest versions of Dataprism keep.
package struct InputLayout: Hashable, Sendable, Codable {
    package enum Shape: String, Hashable, Sendable, Codable {
        /// Each line is one record.
        case lines
        /// Fields between delimiters; a quoted field may contain line ends.
        case fields
        /// JSON values one after another; they may span several lines or be in an array.
        case documents
        /// CSV by the first rules: a line ends once an even number of quotes has been read.
        case evenQuotes
    }

    /// A column of the table.
    struct Column: Hashable, Sendable, Codable {
        enum Kind: String, Hashable, Sendable, Codable {
            case text, number, time, other

            init(_ type: DataType) {
                switch type {
                case .text, .character: self = .text
                case .smallint, .integer, .bigint, .numeric, .real, .double: self = .number
                case .date, .timestamp, .timestamptz: self = .time
                default: self = .other
                }
            }
        }
        /// The number of its field in a record; nil if the records have no such field.
        var field: Int?
        var kind: Kind
    }

    /// How a record is changed before it is appended.
    enum Form: String, Hashable, Sendable, Codable {
        /// The record is not changed. Files are read this way under the first reading rules.
        case asIs
        /// Pushes by the first rules: trailing blanks are removed, and a JSON object with `"_deleted": true` is a
        /// deletion.
        case marked
        /// A JSON object. If the table has a key, a record may be a deletion, marked by the field `_deleted` or also by
        /// `__deleted` (``TombstoneMarker``).
        case object, objectWithMark, objectWithAnyMark
        /// A JSON object for a table with a key and a column `_deleted`. Only `__deleted` marks a deletion.
        case objectWithOtherMark
        case fields
    }

    package var shape: Shape
    var form: Form
    package var lineEnd: UInt8 = 0x0A
    package var delimiter: UInt8 = 0x2C
    /// The quote character, or 0 if there is none.
    package var quote: UInt8 = 0x22
    /// In a quoted field, it stands before a quote or before itself. nil for none.
    var escape: UInt8?
    /// Whether a line whose fields are all blank is a record. nil for no.
    var readsBlankLines: Bool?
    /// Fields do not include the blank behind each delimiter.
    package var isSpaced = false
    /// Records at the start that are not data: a title, or the names of the columns.
    package var skipped = 0
    /// Fields per record; 0 if the columns are the fields, in order.
    var fieldCount = 0
    var columns: [Column] = []
    /// The number of the field that marks deletions.
    var deletion: Int?
    /// The text that stands for NULL.
    var null: String?
    /// A point or a comma; 0 if that is unclear.
    var decimal: UInt8 = 0x2E
    /// Whether some number proves that the point is the decimal mark. Then commas separate thousands.
    var hasProvenPoint: Bool?
    var dateOrder: DateOrder?
    /// The values from folder names, in the order of their columns. nil if there are none.
    var folderValues: [FolderValue]?
    /// Why no record can be read, if so.
    package var refusal: String?
    /// Findings that may interest the user.
    package var notes: [String] = []

    init(_ shape: Shape, _ form: Form) {
        self.shape = shape
        self.form = form
    }

    /// One record in each line, which becomes a JSON object.
    init(linesOf table: TableSchema) {
        // Without a key the decoder looks for the mark itself.
        guard !table.primaryKey.isEmpty else {
            self.init(.lines, .object)
            return
        }
        let hasOtherName: Bool = table.columns.contains { $0.name == TombstoneMarker.otherName }
        if table.rules.readsDeletedAsColumn, table.columns.contains(where: { $0.name == TombstoneMarker.name }) {
            self.init(.lines, hasOtherName ? .object : .objectWithOtherMark)
        } else {
            self.init(.lines, hasOtherName ? .objectWithMark : .objectWithAnyMark)
        }
    }

    /// How many bytes of a file or request a format looks at.
    package static let sampleBytes = 64 << 10

    /// The layout by which tables with the first rules read requests.
    package static func firstOfRequests(to tables: [TableSchema]) -> InputLayout {
        // Without a key to delete by, the record is a dead letter.
        let hasMarks = tables.contains { table in
            !table.primaryKey.isEmpty || table.format == .json && !table.columns.contains { $0.name == "_deleted" }
        }
        return InputLayout(.lines, hasMarks ? .marked : .object)
    }

    /// Lists names for a note to the user.
    static func list(_ names: [String]) -> String {
        let shown = names.prefix(20).map { "\"\($0.prefix(100))\"" }
        let more = names.count - shown.count
        return shown.joined(separator: ", ") + (more > 0 ? " and \(more) more" : "")
    }

    /// The layout of a text that continues another one after a rotation. Writers rarely repeat their header then.
    package func continuing(_ earlier: InputLayout) -> InputLayout {
        guard skipped == 0, earlier.fieldCount > 0 else { return self }
        var layout = earlier
        layout.skipped = 0
        layout.notes = ["no header: the one from before the rotation is used"]
        return layout
    }
}
