internal import Actors
internal import Dataflow
internal import Reading

/// Encodes a Redis sink's rows as the commands that store or delete them, and builds each row's key so that no two rows
/// share a key. The commands of each row are preceded by one byte with their count.
struct RedisCommands: RecordFormat {
    private let inner: any RecordFormat
    /// The template for a row's key, including the prefix.
    let key: RowTemplate
    let isHash: Bool
    private let valueColumn: Int?
    /// How long a key lasts, in milliseconds.
    let expiry: [UInt8]?
    /// Why two rows may get the same key. Only a sink that a version of Dataprism up to 0.6.0 has created can have such
    /// a key. Its definition stays valid, but the sink stops.
    let collision: String?
    /// If set, a row's only command deletes the key that the row had before values were escaped, unless that is its
    /// present key.
    var removesUnescapedKeys: Bool = false

    private static let backslash = UInt8(ascii: "\\")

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
        let prefix: String = options["prefix"] ?? ""
        if let text: String = options["key"] {
            key = try RowTemplate(prefix: prefix, text, option: "key", columns: columns)
        } else {
            guard !own.isEmpty else {
                throw OptionProblem(
                    "the rows have no key, so the sink needs the option \"key\"",
                    hint: "Name the columns that identify a row: key = '{\(columns.first?.name ?? "id")}'.")
            }
            key = RowTemplate(prefix: prefix, joining: own, with: ":", columns: columns)
        }
        // An escaped N would look like NULL.
        try key.checkSeparators(option: "key", columns: columns) {
            !$0.contains(Self.backslash) && $0.first != UInt8(ascii: "N")
        }
        let missing: Int? = own.first { [key] in !key.columns.contains($0) }
        collision = missing.map {
            "two rows may get the same key in Redis, because the option key lacks {\(columns[$0].name)}"
        }
        if let collision, options["escaped"] != nil {
            throw OptionProblem(
                collision,
                hint:
                    "Name all columns of the rows' key, or make a view with one row for each key, as with DISTINCT ON.",
                option: "key")
        }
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
        private let hasSeveralColumns: Bool
        private var key: [UInt8] = []
        private var value: [UInt8] = []

        init(_ commands: RedisCommands, _ inner: any RowWriter, names: [[UInt8]]) {
            self.commands = commands
            self.inner = inner
            self.names = names
            hasSeveralColumns = commands.key.columns.count > 1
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
            if commands.removesUnescapedKeys {
                let present: [UInt8] = key
                setKey(columns, row, isFormer: true)
                if key != present, !key.starts(with: "_dataprism:".utf8) { begin("DEL\r\n", arguments: 0) }
                return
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

        /// Builds the row's key. Separators and NULLs are escaped, so that different rows get different keys.
        ///
        /// - Parameter isFormer: whether to build the key that versions of Dataprism up to 0.6.0 gave the row. They
        /// escaped only colons in texts.
        private func setKey(_ columns: [Column], _ row: Int, isFormer: Bool = false) {
            var key: [UInt8] = exchange(&self.key, with: [])
            key.removeAll(keepingCapacity: true)
            commands.key.append(to: &key) { slot, key in
                guard !columns[slot.column].isNull(row) else { return key.append(contentsOf: "\\N".utf8) }
                setValue(columns[slot.column], row)
                let escapesColons: Bool = hasSeveralColumns && slot.type == .text
                guard escapesColons || slot.separator != nil && !isFormer else {
                    if isFormer ? value.elementsEqual("\\N".utf8) : looksReserved(in: slot) {
                        key.append(RedisCommands.backslash)
                    }
                    return key.append(contentsOf: value)
                }
                for (index, byte) in value.enumerated() {
                    let isSpecial: Bool =
                        byte == RedisCommands.backslash && index >= slot.fixedBytes
                        || byte == UInt8(ascii: ":") && escapesColons
                    if isSpecial || !isFormer && slot.looksLikeEnd(at: index, of: value) {
                        key.append(RedisCommands.backslash)
                    }
                    key.append(byte)
                }
            }
            self.key = key
        }

        /// Whether a value without escapes would look like NULL or like the marker of a sink, or like such a value with
        /// backslashes before it.
        private func looksReserved(in slot: RowTemplate.Slot) -> Bool {
            let rest: ArraySlice<UInt8> = value.drop { $0 == RedisCommands.backslash }
            return rest.count < value.count && rest.elementsEqual("N".utf8)
                || slot.isAtStart && rest.starts(with: "_dataprism:".utf8)
        }
    }
}
