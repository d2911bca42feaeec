internal import Actors
internal import Dataflow
internal import Reading

/// Writes rows as the commands that store them. A byte before those of a row says how many they are.
struct RedisCommands: RecordFormat {
    private let inner: any RecordFormat
    /// With the prefix.
    let key: RowTemplate
    let isHash: Bool
    private let valueColumn: Int?
    /// In milliseconds.
    let expiry: [UInt8]?

    init(_ options: [String: String], columns: [ColumnSchema], key own: [Int], format: any RecordFormat)
        throws(OptionProblem)
    {
        (inner, isHash) = (format, options["type"] == "hash")
        expiry = options["expiry"].flatMap(OptionType.microseconds).map { Array("\(max(1, $0 / 1000))".utf8) }
        valueColumn = columns.firstIndex { $0.name == options["value_column"] }
        if let name: String = options["value_column"], valueColumn == nil {
            throw OptionProblem("column \"\(name)\" of option \"value_column\" does not exist", option: "value_column")
        }
        for name in ["value_column", "format"] where isHash && options[name] != nil {
            throw OptionProblem("option \"\(name)\" is for type = 'string'", option: name)
        }
        var pieces: [RowTemplate.Piece] = Array(own.flatMap { [.text([UInt8(ascii: ":")]), .column($0)] }.dropFirst())
        if let text: String = options["key"] { pieces = try RowTemplate(text, option: "key", columns: columns).pieces }
        guard !pieces.isEmpty else {
            throw OptionProblem(
                "the rows have no key, so the sink needs the option \"key\"",
                hint: "Name the columns that identify a row: key = '{\(columns.first?.name ?? "id")}'.")
        }
        key = RowTemplate([.text(Array((options["prefix"] ?? "").utf8))] + pieces)
    }

    /// For each column of the key but the last: the byte behind it. nil if the next column follows at once.
    private var separators: [UInt8?] {
        var found: [UInt8?] = []
        for piece in key.pieces {
            switch piece {
            case .column: found.append(nil)
            case .text(let text): if let last: UInt8? = found.popLast() { found.append(last ?? text.first) }
            }
        }
        return found.dropLast()
    }

    /// Why two rows may get the same key. nil if they cannot, or if nothing is known about the rows.
    func collision(in sink: SinkDefinition) -> String? {
        let start: String = "two rows may get the same key in Redis, because the option key"
        if let missing: Int = sink.key.first(where: { !key.columns.contains($0) }) {
            return "\(start) lacks {\(sink.columns[missing].name)}"
        }
        for (index, separator) in zip(key.columns, separators) where separator != UInt8(ascii: ":") {
            let column: ColumnSchema = sink.columns[index]
            let isPlain: Bool = [.smallint, .integer, .bigint, .boolean, .date, .uuid].contains(column.type)
            if separator != nil, isPlain { continue }
            return "\(start) does not show where {\(column.name)} ends: put a colon behind it"
        }
        return nil
    }

    var description: FormatDescription { inner.description }

    func reader(_ input: FormatInput) -> any RecordReader { inner.reader(input) }

    func writer(_ output: FormatOutput) -> (any RowWriter)? {
        var own: FormatOutput = FormatOutput(
            columns: output.columns, key: output.key, hasRemovals: false, isMessages: true)
        own.options = output.options
        return inner.writer(own).map { Writer(self, $0, names: output.columns.map { Array($0.name.utf8) }) }
    }

    static func append(_ words: [String], to bytes: inout [UInt8]) {
        append(words: words.map { Array($0.utf8) }, to: &bytes)
    }

    static func append(words: [[UInt8]], to bytes: inout [UInt8]) {
        append("*", words.count, to: &bytes)
        for word in words { append(word: word, to: &bytes) }
    }

    private static func append(_ sign: Unicode.Scalar, _ number: Int, to bytes: inout [UInt8]) {
        bytes.append(UInt8(ascii: sign))
        withUnsafeBytes(of: Int64(number)) { TextFormat.append(.bigint, $0, to: &bytes) }
        bytes.append(0x0D)
        bytes.append(0x0A)
    }

    private static func append(word: [UInt8], to bytes: inout [UInt8]) {
        append("$", word.count, to: &bytes)
        bytes.append(contentsOf: word)
        bytes.append(0x0D)
        bytes.append(0x0A)
    }

    private final class Writer: RowWriter {
        private let commands: RedisCommands
        private let inner: any RowWriter
        private let names: [[UInt8]]
        private let escapes: Bool
        private var key: [UInt8] = []
        private var value: [UInt8] = []

        init(_ commands: RedisCommands, _ inner: any RowWriter, names: [[UInt8]]) {
            (self.commands, self.inner, self.names, escapes) = (commands, inner, names, commands.key.columns.count > 1)
        }

        func append(_ columns: [Column], row: Int, isRemoved: Bool, to bytes: inout [UInt8]) {
            setKey(columns, row)
            let place: Int = bytes.count
            bytes.append(0)
            func begin(_ name: StaticString, arguments: Int) {
                bytes[place] += 1
                RedisCommands.append("*", 2 + arguments, to: &bytes)
                RedisCommands.append("$", name.utf8CodeUnitCount - 2, to: &bytes)
                name.withUTF8Buffer { bytes.append(contentsOf: $0) }
                RedisCommands.append(word: key, to: &bytes)
            }
            if isRemoved || commands.valueColumn.map({ columns[$0].isNull(row) }) == true {
                return begin("DEL\r\n", arguments: 0)
            }
            if commands.isHash {
                begin("DEL\r\n", arguments: 0)
                let count: Int = columns.count { !$0.isNull(row) }
                if count > 0 { begin("HSET\r\n", arguments: 2 * count) }
                for index in columns.indices where !columns[index].isNull(row) {
                    RedisCommands.append(word: names[index], to: &bytes)
                    setValue(columns[index], row)
                    RedisCommands.append(word: value, to: &bytes)
                }
            } else {
                begin("SET\r\n", arguments: 1)
                value.removeAll(keepingCapacity: true)
                if let index: Int = commands.valueColumn {
                    setValue(columns[index], row)
                } else {
                    inner.append(columns, row: row, isRemoved: false, to: &value)
                }
                RedisCommands.append(word: value, to: &bytes)
            }
            guard let expiry: [UInt8] = commands.expiry else { return }
            begin("PEXPIRE\r\n", arguments: 1)
            RedisCommands.append(word: expiry, to: &bytes)
        }

        private func setValue(_ column: Column, _ row: Int) {
            value.removeAll(keepingCapacity: true)
            TextFormat.append(column, row: row, to: &value)
        }

        /// No two rows get the same key by where their colons or NULLs are.
        private func setKey(_ columns: [Column], _ row: Int) {
            var key: [UInt8] = exchange(&self.key, with: [])
            key.removeAll(keepingCapacity: true)
            commands.key.append(to: &key) { column, key in
                guard !columns[column].isNull(row) else { return key.append(contentsOf: "\\N".utf8) }
                setValue(columns[column], row)
                let isText: Bool = columns[column].type == .text
                guard escapes && isText || value.elementsEqual("\\N".utf8) else { return key.append(contentsOf: value) }
                for byte in value {
                    if byte == UInt8(ascii: ":") || byte == UInt8(ascii: "\\") { key.append(UInt8(ascii: "\\")) }
                    key.append(byte)
                }
            }
            self.key = key
        }
    }
}
