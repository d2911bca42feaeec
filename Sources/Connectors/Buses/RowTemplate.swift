internal import Actors
internal import Dataflow

/// A parsed template such as `orders.{region}`, with which a user tells a sink how to name each row's destination: a
/// broker's topic or a Redis key. `{name}` stands for a column's value, and `{{` and `}}` stand for braces.
///
/// Different rows must get different names, but `{a}:{b}` would give `x:y:z` both for (`x:y`, `z`) and for (`x`,
/// `y:z`). So the code that fills the template escapes the bytes of a value that look like the separator after it. This
/// type finds these bytes, and refuses a template in which no escape can show where a value ends.
struct RowTemplate: Sendable {
    enum Chunk {
        case text([UInt8])
        case column(Slot)
    }

    /// The place of a column's value.
    struct Slot {
        let column: Int
        let type: DataType
        /// Whether the template begins with this column.
        let isAtStart: Bool
        /// The text between this column and the next one. nil for the last column.
        var separator: [UInt8]?

        /// How many bytes at the start of a value cannot be its end, whatever they are: the sign of a number, or a date
        /// with its dashes.
        var fixedBytes: Int {
            switch type {
            case .smallint, .integer, .bigint, .numeric, .real, .double: 1
            case .bytea: 2
            case .time: 8
            case .date: 10
            case .timestamp, .timestamptz: 19
            case .uuid, .boolean: .max
            case .interval: separator?.first == UInt8(ascii: ":") ? .max : 0
            default: 0
            }
        }

        /// Whether a reader would find the separator at this place of a value.
        func looksLikeEnd(at index: Int, of value: [UInt8]) -> Bool {
            guard let separator, separator.first == value[index], index >= fixedBytes else { return false }
            return (value[index...].prefix(separator.count) + separator).starts(with: separator)
        }
    }

    private(set) var chunks: [Chunk] = []

    /// Makes a template that has `prefix`, and then the columns with `separator` between them.
    init(prefix: String, joining indexes: [Int], with separator: String, columns: [ColumnSchema]) {
        add(prefix[...])
        for (place, index) in indexes.enumerated() {
            if place > 0 { add(separator[...]) }
            add(column: index, of: columns)
        }
    }

    /// - Parameter option: the name of the option that has the text.
    init(prefix: String = "", _ text: String, option: String, columns: [ColumnSchema]) throws(OptionProblem) {
        add(prefix[...])
        var rest: Substring = text[...]
        while let brace: Substring.Index = rest.firstIndex(where: { $0 == "{" || $0 == "}" }) {
            add(rest[..<brace])
            rest = rest[brace...]
            if rest.hasPrefix("{{") || rest.hasPrefix("}}") {
                add(rest.prefix(1))
                rest = rest.dropFirst(2)
                continue
            }
            guard rest.first == "{", let end: Substring.Index = rest.firstIndex(of: "}") else {
                throw OptionProblem(
                    "option \"\(option)\" has an unmatched brace", hint: "Write {column}, or {{ for a brace.",
                    option: option)
            }
            let name: Substring = rest[..<end].dropFirst()
            guard let column: Int = columns.firstIndex(where: { $0.name == name }) else {
                throw OptionProblem(
                    "column \"\(name)\" of option \"\(option)\" does not exist",
                    hint: "The columns are \(columns.map(\.name).joined(separator: ", ")).", option: option)
            }
            add(column: column, of: columns)
            rest = rest[end...].dropFirst()
        }
        add(rest)
    }

    private mutating func add(_ text: Substring) {
        guard !text.isEmpty else { return }
        guard case .text(let before)? = chunks.last else { return chunks.append(.text(Array(text.utf8))) }
        chunks[chunks.count - 1] = .text(before + text.utf8)
    }

    private mutating func add(column: Int, of columns: [ColumnSchema]) {
        var separator: [UInt8] = []
        var place: Int = chunks.count - 1
        if case .text(let text)? = chunks.last {
            separator = text
            place -= 1
        }
        if place >= 0, case .column(var previous) = chunks[place] {
            previous.separator = separator
            chunks[place] = .column(previous)
        }
        chunks.append(.column(Slot(column: column, type: columns[column].type, isAtStart: chunks.isEmpty)))
    }

    private var slots: [Slot] { chunks.compactMap { if case .column(let slot) = $0 { slot } else { nil } } }

    var columns: [Int] { slots.map(\.column) }

    /// Refuses a template in which no escape can show where a value ends.
    ///
    /// - Parameter isUsable: whether a separator that is not empty can be told from the escapes.
    func checkSeparators(option: String, columns: [ColumnSchema], isUsable: ([UInt8]) -> Bool) throws(OptionProblem) {
        for slot in slots {
            guard let separator: [UInt8] = slot.separator else { continue }
            if separator.isEmpty ? [.uuid, .boolean, .date].contains(slot.type) : isUsable(separator) { continue }
            let name: String = columns[slot.column].name
            throw OptionProblem(
                "option \"\(option)\" does not show where {\(name)} ends, so different rows could get the same \(option)",
                hint: "Put a separator such as : or - behind {\(name)}, or join the columns in a view.", option: option)
        }
    }

    /// Appends the filled template to `bytes`. The closure `value` appends the value of one column.
    func append(to bytes: inout [UInt8], value: (Slot, inout [UInt8]) -> Void) {
        for chunk in chunks {
            switch chunk {
            case .text(let text): bytes.append(contentsOf: text)
            case .column(let slot): value(slot, &bytes)
            }
        }
    }
}

extension OptionProblem {
    /// The problem as a text that follows the option's name in the error of a sink that already exists.
    var advice: String { "cannot be used: \(message)" + (hint.map { ". \($0)" } ?? "") }
}

extension SinkDefinition {
    /// Whether a batch must first remove the entries that Dataprism up to 0.6.0 wrote under keys whose values it did
    /// not escape. That holds for the batch with which a sink from that time writes all its rows again.
    func removesUnescapedKeys(in batch: SinkBatch) -> Bool {
        options["escaped"] == nil && input != nil && batch.record.from == nil
    }
}
