internal import Binary

/// A data item of CBOR (RFC 8949), the binary format in which nodes call each other's methods, and a parser with limits
/// on size and depth. Only a subset is supported: definite lengths, text keys, 64-bit floats and no tags.
package enum CBORValue: Sendable {
    case null
    case boolean(Bool)
    case unsigned(UInt64)
    /// Stands for −1 minus the number.
    case negative(UInt64)
    case double(Double)
    case text(String)
    case bytes([UInt8])
    case array([CBORValue])
    /// A map's entries, in the written order. Each key occurs once.
    case map([(String, CBORValue)])

    /// Up to this many keys, searching a map costs less than hashing its keys.
    static var searchedKeysMax: Int { 24 }

    /// The limits of a call's message.
    package struct Limits: Sendable {
        /// The most bytes of one message.
        package var bytesMax = 4 * 1024 * 1024
        /// How deeply arrays and maps may be nested.
        package var depthMax = 32
        /// The most items of one message, at all depths together.
        package var itemsMax = 1_000_000

        package init() {}
    }

    init(_ value: Int64) {
        self = value < 0 ? .negative(UInt64(~value)) : .unsigned(UInt64(value))
    }

    /// An integer if it fits 64 bits and a sign. Otherwise 16 bytes in two's complement, the highest first.
    init(_ value: Int128) {
        if let number = UInt64(exactly: value) {
            self = .unsigned(number)
        } else if let complement = UInt64(exactly: ~value) {
            self = .negative(complement)
        } else {
            self = .bytes(withUnsafeBytes(of: value.bigEndian) { Array($0) })
        }
    }

    var kind: String {
        switch self {
        case .null: "null"
        case .boolean: "a boolean"
        case .unsigned, .negative: "an integer"
        case .double: "a float"
        case .text: "a text"
        case .bytes: "bytes"
        case .array: "an array"
        case .map: "a map"
        }
    }

    /// The item's bytes.
    package var written: [UInt8] {
        var writer = CBORWriter()
        writer.write(self)
        return writer.output
    }

    /// Reads one item, which must use all of `bytes`.
    ///
    /// - Throws: `invalidArgument` if the bytes are malformed, outside this part of CBOR or over a limit.
    package static func decode(_ bytes: [UInt8], limits: Limits = Limits()) throws(CallError) -> CBORValue {
        guard bytes.count <= limits.bytesMax else {
            throw CallError(.tooLarge, "a message of \(bytes.count) bytes exceeds the limit of \(limits.bytesMax)")
        }
        var reader = CBORReader(bytes, limits: limits)
        let value: CBORValue
        do { value = try reader.item(depth: 0) } catch  where error.status == .corrupt {
            throw CallError(.invalidArgument, "a message of \(bytes.count) bytes ends within an item")
        }
        guard reader.input.isAtEnd else {
            throw CallError(.invalidArgument, "a message goes on after its end, at byte \(reader.input.position)")
        }
        return value
    }
}

/// Reads items, and counts them.
private struct CBORReader {
    private(set) var input: WireReader
    private let limits: CBORValue.Limits
    private var items = 0

    init(_ input: [UInt8], limits: CBORValue.Limits) {
        self.input = WireReader(input)
        self.limits = limits
    }

    private var position: Int { input.position }

    mutating func item(depth: Int) throws(CallError) -> CBORValue {
        guard depth <= limits.depthMax else {
            throw CallError(.invalidArgument, "a message is nested deeper than \(limits.depthMax)")
        }
        items += 1
        guard items <= limits.itemsMax else {
            throw CallError(.tooLarge, "a message has more than \(limits.itemsMax) items")
        }
        let initial = try input.byte()
        let low = initial & 31
        if initial >> 5 == CBORWriter.Major.simple.rawValue { return try simple(low) }
        let argument = try argument(low)
        switch CBORWriter.Major(rawValue: initial >> 5) {
        case .unsigned: return .unsigned(argument)
        case .negative: return .negative(argument)
        case .bytes: return .bytes(try input.array(Int(clamping: argument)))
        case .text: return .text(try text(argument))
        case .array:
            let count = try count(argument, bytesEach: 1)
            var items: [CBORValue] = []
            for _ in 0..<count { items.append(try item(depth: depth + 1)) }
            return .array(items)
        case .map: return try map(argument, depth: depth)
        case .simple, nil: throw CallError(.invalidArgument, "a message has a tag at byte \(position - 1)")
        }
    }

    private mutating func map(_ argument: UInt64, depth: Int) throws(CallError) -> CBORValue {
        let count = try count(argument, bytesEach: 2)
        var entries: [(String, CBORValue)] = []
        entries.reserveCapacity(min(count, CBORValue.searchedKeysMax))
        var seen: Set<String> = []
        for _ in 0..<count {
            let initial = try input.byte()
            guard initial >> 5 == CBORWriter.Major.text.rawValue else {
                throw CallError(.invalidArgument, "a message has a key that is not a text at byte \(position - 1)")
            }
            let key = try text(try self.argument(initial & 31))
            let isNew =
                count > CBORValue.searchedKeysMax ? seen.insert(key).inserted : !entries.contains { $0.0 == key }
            guard isNew else {
                throw CallError(.invalidArgument, "a message has the key \(key.prefix(64)) twice")
            }
            entries.append((key, try item(depth: depth + 1)))
        }
        return .map(entries)
    }

    private mutating func simple(_ low: UInt8) throws(CallError) -> CBORValue {
        switch low {
        case 20: return .boolean(false)
        case 21: return .boolean(true)
        case 22: return .null
        case 27: return .double(Double(bitPattern: try input.big(8)))
        default: throw CallError(.invalidArgument, "a message has the simple value \(low) at byte \(position - 1)")
        }
    }

    private mutating func argument(_ low: UInt8) throws(CallError) -> UInt64 {
        switch low {
        case 0..<24: return UInt64(low)
        case 24: return try input.big(1)
        case 25: return try input.big(2)
        case 26: return try input.big(4)
        case 27: return try input.big(8)
        default: throw CallError(.invalidArgument, "a message has a length of unknown form at byte \(position - 1)")
        }
    }

    private mutating func text(_ count: UInt64) throws(CallError) -> String {
        let range: Range<Int> = try input.skip(Int(clamping: count))
        let text: String? = input.bytes.withUnsafeBufferPointer {
            let bytes = UnsafeBufferPointer(rebasing: $0[range])
            return bytes.allSatisfy { $0 < 0x80 }
                ? String(decoding: bytes, as: UTF8.self) : String(validating: bytes, as: UTF8.self)
        }
        guard let text else {
            throw CallError(.invalidArgument, "a message has a text that is not UTF-8 before byte \(position)")
        }
        return text
    }

    /// Checks an announced number of elements: the message must still have the fewest bytes that they can take.
    private func count(_ argument: UInt64, bytesEach: Int) throws(CallError) -> Int {
        guard argument <= UInt64(input.remaining / bytesEach) else {
            throw CallError(
                .invalidArgument, "a message announces \(argument) elements at byte \(position) but ends before them")
        }
        return Int(argument)
    }
}
