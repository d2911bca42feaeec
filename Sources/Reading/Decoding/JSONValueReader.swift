/// A table's records are parsed by a fast decoder in C, which knows only the common types and spellings. For any other
/// value, such as a range, a nested array or an unusual date, the decoder calls back to this class. It converts the
/// value to the column's type, or returns an error message. Strings are read as SQL's input text for the type, and
/// arrays element by element. ``TextRecordParser`` installs the callback.
final class JSONValueReader {
    private let columns: [(type: DataType, modifier: TypeModifier?)]
    /// Reads text by the lenient rules. nil for the first reading rules.
    private let lenient: InputText?
    /// The last value.
    private(set) var bytes: UnsafeMutablePointer<UInt8>
    private(set) var count = 0
    private var capacity = 256
    /// The last error message, ending with a zero byte.
    private var message: UnsafeMutablePointer<CChar>

    /// By how much the values of the present record may still grow.
    var budget = GrowthBudget()
    /// For each column, whether nobody reads it. Its documents are then only checked.
    var isUnread: [Bool]

    private static let withPoint = InputText(ReadingOptions(["decimal": "."]))

    /// Longer messages are cut to this many bytes.
    private static let messageBytesMax = 512

    init(_ columns: [ColumnSchema], lenient: InputText? = nil) {
        self.columns = columns.map { ($0.type, $0.modifier) }
        self.lenient = lenient
        isUnread = columns.map { _ in false }
        bytes = .allocate(capacity: capacity)
        message = .allocate(capacity: Self.messageBytesMax + 1)
    }

    deinit {
        bytes.deallocate()
        message.deallocate()
    }

    /// Reads a string's contents or another value's JSON text into ``bytes``. Otherwise returns an error, which is
    /// valid until the next call.
    func read(_ text: UnsafeBufferPointer<UInt8>, isString: Bool, column: Int) -> UnsafePointer<CChar>? {
        let (type, modifier) = columns[column]
        if type == .jsonb || type == .json, text.elementsEqual(JSONNull.written.utf8) {
            return Array("null".utf8).withUnsafeBufferPointer { read($0, isString: false, column: column) }
        }
        if isString, type.element == .text, modifier == nil, readWords(text) { return nil }
        do throws(RowFailure) {
            if type == .jsonb, isUnread[column] {
                try JSONBParser.check(text, within: &budget)
                count = 0
                return nil
            }
            if type == .jsonb {
                try JSONBParser.parse(text, within: &budget).withUnsafeBytes { store($0) }
                return nil
            }
            if type == .json {
                try JSONBParser.check(text)
                store(UnsafeRawBufferPointer(text))
                return nil
            }
            var value = try datum(text, isString: isString, type, modifier)
            if let modifier {
                try budget.take(paddingOf: value, by: modifier)
                value = try modifier.applied(to: value, isExplicit: false)
            }
            if lenient == nil, value.hasWideNumeric { return refuse("out of range") }
            if case .wideNumeric(let block) = value {
                // It stays in the scratch memory until the decoder's columns exist.
                withUnsafeBytes(of: block.withUnsafeBytes { DecimalScratch.copy($0) }) { store($0) }
                return nil
            }
            ValueBytes.withRaw(of: value) { store($0) }
            return nil
        } catch {
            return refuse(error.message)
        }
    }

    /// Reads the usual array of texts from a database, such as `{new,urgent}`. false for any other.
    private func readWords(_ text: UnsafeBufferPointer<UInt8>) -> Bool {
        guard text.count >= 2, text[0] == UInt8(ascii: "{"), text[text.count - 1] == UInt8(ascii: "}") else {
            return false
        }
        let list = UnsafeBufferPointer(rebasing: text[1..<text.count - 1])
        let words: Int = list.isEmpty ? 0 : 1 + list.count { $0 == UInt8(ascii: ",") }
        // The form is that of ``ArrayBytes``.
        let first: Int = 4 + 4 * words
        reserve(first + list.count)
        UnsafeMutableRawPointer(bytes).storeBytes(of: UInt32(words), as: UInt32.self)
        count = first
        var position: Int = 0
        for number in 0..<words {
            let start: Int = position
            while position < list.count, list[position] != UInt8(ascii: ",") {
                let byte: UInt8 = list[position]
                // Blanks, quotes, backslashes and braces have a meaning.
                guard byte > 0x22, byte < 0x7B, byte != 0x5C else { return false }
                bytes[count] = byte
                count += 1
                position += 1
            }
            let isNull: Bool = list[start..<position].elementsEqual("null".utf8) { $0 | 0x20 == $1 }
            guard position > start, !isNull else { return false }
            position += 1
            UnsafeMutableRawPointer(bytes).storeBytes(
                of: UInt32(count - first), toByteOffset: 4 + 4 * number, as: UInt32.self)
        }
        return true
    }

    private func reserve(_ size: Int) {
        guard size > capacity else { return }
        capacity = max(size, capacity * 2)
        bytes.deallocate()
        bytes = .allocate(capacity: capacity)
    }

    private func store(_ raw: UnsafeRawBufferPointer) {
        reserve(raw.count)
        if let source = raw.baseAddress {
            UnsafeMutableRawPointer(bytes).copyMemory(from: source, byteCount: raw.count)
        }
        count = raw.count
    }

    private func refuse(_ text: String) -> UnsafePointer<CChar> {
        let bytes = Array(text.utf8.prefix(Self.messageBytesMax))
        for (index, byte) in bytes.enumerated() { message[index] = CChar(bitPattern: byte) }
        message[bytes.count] = 0
        return UnsafePointer(message)
    }

    private func datum(
        _ text: UnsafeBufferPointer<UInt8>, isString: Bool, _ type: DataType, _ modifier: TypeModifier?
    ) throws(RowFailure) -> Datum {
        if lenient != nil, !isString, type == .text || type == .character {
            // An object or an array keeps its original text.
            try JSONBParser.check(text)
            let written = String(decoding: text, as: UTF8.self)
            return type == .text ? .text(written) : .character(written)
        }
        guard let element = type.element else {
            try budget.take(growthOf: text, as: type)
            if let lenient, isString { return try lenient.datum(text, type, modifier) }
            // A number of JSON has a decimal point, whatever the options say.
            if lenient != nil, type.isNumeric { return try Self.withPoint.datum(text, type, modifier) }
            guard isString || type.isNumeric || type == .boolean else {
                throw RowFailure(.invalidTextRepresentation, "not a string, as type \(type.name) is written in JSON")
            }
            return try Self.parse(text, as: type, modifier)
        }
        if isString {
            do throws(RowError) {
                return try ArrayText.parse(
                    text, element: element, isRecord: modifier?.isVector != true, isFlat: lenient == nil,
                    within: &budget)
            } catch {
                throw RowFailure(error.code, error.message)
            }
        }
        let isFloat = element == .real || element == .double
        // The digits of floats are not kept, so they do not count for the record.
        var ofFloats = GrowthBudget(limit: GrowthBudget.storedBytes)
        let bytes: [UInt8] =
            isFloat
            ? try JSONBParser.parse(text, keepsNegativeZero: lenient?.keepsNegativeZero == true, within: &ofFloats)
            : try JSONBParser.parse(text, within: &budget)
        return try bytes.withUnsafeBufferPointer { bytes throws(RowFailure) -> Datum in
            let json = JSONB(bytes)
            guard json.kind == .array else { throw RowFailure(.invalidTextRepresentation, "not an array") }
            if element != .jsonb, GrowthBudget.mayGrow(element) { try measureStrings(in: json, as: element) }
            if lenient != nil, element != .jsonb, element != .json, json.count > 0, json.element(0).kind == .array {
                let array = try json.array(of: element) { (part) throws(RowFailure) in try self.element(part, element) }
                return array.withUnsafeBytes { ValueBytes.datum(type, $0) }
            }
            var values: [Datum] = []
            values.reserveCapacity(json.count)
            for index in 0..<json.count { values.append(try self.element(json.element(index), element)) }
            return .array(values, element)
        }
    }

    /// Takes from the budget what the strings of an array grow by as elements, before any of them is computed.
    private func measureStrings(in json: JSONB, as type: DataType) throws(RowFailure) {
        if json.kind == .string { try budget.take(growthOf: json.text, as: type) }
        guard json.kind == .array else { return }
        for index in 0..<json.count { try measureStrings(in: json.element(index), as: type) }
    }

    /// One element of an array, in the type's JSON form.
    private func element(_ json: JSONB, _ type: DataType) throws(RowFailure) -> Datum {
        if json.isNull { return .null }
        if type == .jsonb { return ValueBytes.datum(.jsonb, UnsafeRawBufferPointer(json.bytes)) }
        if type == .json {
            return .json(TextFormat.string(ValueBytes.datum(.jsonb, UnsafeRawBufferPointer(json.bytes))))
        }
        switch json.kind {
        case .boolean where type == .boolean: return .boolean(json.isTrue)
        case .number where type.isNumeric: return try Self.parse(json.text, as: type)
        case .string where !type.isNumeric && type != .boolean || type == .real || type == .double:
            if let lenient { return try lenient.datum(json.text, type, nil) }
            return try Self.parse(json.text, as: type)
        case .string, .number:
            if let lenient { return try lenient.datum(json.text, type, nil) }
            throw RowFailure(.invalidTextRepresentation, "an element of the array is not of type \(type.name)")
        default: throw RowFailure(.invalidTextRepresentation, "an element of the array is not of type \(type.name)")
        }
    }

    static func parse(
        _ text: UnsafeBufferPointer<UInt8>, as type: DataType, _ modifier: TypeModifier? = nil
    ) throws(RowFailure) -> Datum {
        do throws(RowError) {
            return try TextFormat.parse(text, as: type, modifier: modifier, isRecord: true)
        } catch {
            throw RowFailure(error.code, error.message)
        }
    }
}
