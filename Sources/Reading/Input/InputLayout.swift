/// How the records of one file or request are arranged in its text, and which part of a record belongs to which column.
///
/// ``LayoutFinder`` decides it before the first record is appended. Records are appended in the form that the table's
/// decoder reads (``RecordForm``), so a replay needs no layout.
package struct InputLayout: Hashable, Sendable, Codable {
    package enum Shape: String, Hashable, Sendable, Codable {
        /// One record a line.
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
        /// Not changed: files by the first rules.
        case asIs
        /// Pushes by the first rules: trailing blanks are removed, and a JSON object with `"_deleted": true` is a
        /// deletion.
        case marked
        /// A JSON object. If the table has a key, a record may be a deletion, marked by the field `_deleted` or also by
        /// `__deleted` (``TombstoneMark``).
        case object, objectWithMark, objectWithAnyMark
        case fields
    }

    package var shape: Shape
    var form: Form
    package var lineEnd: UInt8 = 0x0A
    package var delimiter: UInt8 = 0x2C
    /// 0 for none.
    package var quote: UInt8 = 0x22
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
    /// Why no record can be read, if so.
    package var refusal: String?
    /// Findings that may interest the user.
    package var notes: [String] = []

    init(_ shape: Shape, _ form: Form) {
        self.shape = shape
        self.form = form
    }

    /// The layout by which tables with the first rules read files.
    package static func firstOfFiles(isCSV: Bool, hasHeader: Bool) -> InputLayout {
        var layout = InputLayout(isCSV ? .evenQuotes : .lines, .asIs)
        layout.skipped = hasHeader ? 1 : 0
        return layout
    }

    /// The layout by which tables with the first rules read requests.
    package static func firstOfRequests(hasMarks: Bool) -> InputLayout {
        InputLayout(.lines, hasMarks ? .marked : .object)
    }

    /// The layout to assume for a table's records before any has been seen.
    package static func unseen(_ schema: TableSchema) -> InputLayout {
        guard schema.format == .csv else {
            // Without a key the decoder looks for the mark itself.
            if schema.primaryKey.isEmpty { return InputLayout(.lines, .object) }
            let hasOwn = schema.columns.contains { $0.name == "__deleted" }
            return InputLayout(.lines, hasOwn ? .objectWithMark : .objectWithAnyMark)
        }
        let options = ReadingOptions(schema.options)
        var layout = InputLayout(.fields, .fields)
        layout.delimiter = options.delimiter ?? layout.delimiter
        layout.quote = options.quote ?? layout.quote
        layout.null = options.null
        layout.dateOrder = options.dateOrder
        layout.decimal = options.decimal ?? (layout.delimiter == 0x2C ? 0x2E : 0)
        layout.columns = schema.columns.enumerated().map { Column(field: $0, kind: Column.Kind($1.type)) }
        return layout
    }

    /// The layout of a text that continues another one after a rotation. Writers rarely repeat their header then.
    package func continuing(_ earlier: InputLayout) -> InputLayout {
        guard skipped == 0, earlier.fieldCount > 0 else { return self }
        var layout = earlier
        layout.skipped = 0
        layout.notes = ["no header: the one from before the rotation is used"]
        return layout
    }

    /// Whether each line that begins with a brace is a record that needs no change.
    package var isDirect: Bool { shape == .lines && lineEnd == 0x0A && (form == .object || form == .asIs) }

    /// Whether records of fields are appended unchanged.
    var isPlain: Bool {
        delimiter == 0x2C && quote == 0x22 && !isSpaced && fieldCount == 0 && null == nil && decimal == 0x2E
            && dateOrder == nil && refusal == nil
    }
}
