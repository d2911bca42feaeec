/// A plug-in's processors and accumulators (aggregate functions) keep a state of a Swift type for each key, but the
/// node stores only bytes. This type encodes such a state, and decodes it. Only the same version of the same processor
/// or accumulator reads these bytes.
///
/// A value without references is stored as its raw bytes. Other values go through `Codable`.
@usableFromInline
enum StateCoding {
    @inlinable
    static func encode<State: Codable>(_ state: State) throws -> [UInt8] {
        var bytes: [UInt8] = []
        try append(state, to: &bytes)
        return bytes
    }

    @inlinable
    static func append<State: Codable>(_ state: State, to bytes: inout [UInt8]) throws {
        guard _isPOD(State.self) else { return try appendTree(state, to: &bytes) }
        withUnsafeBytes(of: state) { bytes.append(contentsOf: $0) }
    }

    @inlinable
    static func decode<State: Codable>(_: State.Type, _ bytes: UnsafeRawBufferPointer) throws -> State {
        _isPOD(State.self) ? try plain(bytes) : try decodeTree(bytes)
    }

    @inlinable
    static func plain<Value>(_ bytes: UnsafeRawBufferPointer) throws -> Value {
        guard bytes.count == MemoryLayout<Value>.size else { throw misfit }
        return withUnsafeTemporaryAllocation(of: Value.self, capacity: 1) { memory in
            UnsafeMutableRawBufferPointer(memory).copyMemory(from: bytes)
            return memory[0]
        }
    }

    @usableFromInline
    static var misfit: PluginError {
        PluginError("the stored state does not fit its type; raise the version whenever that type changes")
    }

    @usableFromInline
    static func appendTree(_ state: some Encodable, to bytes: inout [UInt8]) throws {
        let tree: StateTree = StateTree()
        try tree.set(state)
        tree.append(to: &bytes)
    }

    @usableFromInline
    static func decodeTree<State: Decodable>(_ bytes: UnsafeRawBufferPointer) throws -> State {
        var rest: Slice<UnsafeRawBufferPointer> = bytes[...]
        return try StateTree(&rest).value()
    }
}

/// A value as `Codable` sees it: nil, some bytes, or children with or without keys.
final class StateTree {
    var isNil: Bool = false
    var keys: [String] = []
    var children: [StateTree] = []
    private var bytes: [UInt8] = []

    init() {}

    func addChild(key: String? = nil) -> StateTree {
        if let key { keys.append(key) }
        let child: StateTree = StateTree()
        children.append(child)
        return child
    }

    /// Whether a value is stored as its raw bytes. An optional is not, because `decodeIfPresent` may read a value that
    /// `encode` has written.
    private static func isPlain<Value>(_: Value.Type) -> Bool {
        _isPOD(Value.self) && !(Value.self is any ExpressibleByNilLiteral.Type)
    }

    func set<Value: Encodable>(_ value: Value) throws {
        if Self.isPlain(Value.self) {
            bytes = withUnsafeBytes(of: value) { Array($0) }
        } else if Value.self == String.self, let text: String = value as? String {
            bytes = Array(text.utf8)
        } else if (Value.self as? any AnyArray.Type)?.isPlain == true, let array: any AnyArray = value as? any AnyArray
        {
            bytes = array.plainBytes
        } else {
            try value.encode(to: StateEncoder(tree: self))
        }
    }

    func value<Value: Decodable>() throws -> Value {
        if Self.isPlain(Value.self) { return try bytes.withUnsafeBytes { try StateCoding.plain($0) } }
        if Value.self == String.self, let text: Value = String(decoding: bytes, as: UTF8.self) as? Value { return text }
        if let type: any AnyArray.Type = Value.self as? any AnyArray.Type, type.isPlain {
            guard let array: Value = type.init(plainBytes: bytes) as? Value else { throw StateCoding.misfit }
            return array
        }
        return try Value(from: StateDecoder(tree: self))
    }

    // MARK: Bytes

    /// Appends the tree, beginning with a number whose two lowest bits say what follows: nothing (nil), bytes,
    /// children, or keys and then children.
    func append(to target: inout [UInt8]) {
        let kind: Int = isNil ? 0 : children.isEmpty ? 1 : keys.isEmpty ? 2 : 3
        Self.append((kind < 2 ? bytes.count : children.count) << 2 | kind, to: &target)
        target += bytes
        for key in keys {
            Self.append(key.utf8.count, to: &target)
            target += key.utf8
        }
        for child in children { child.append(to: &target) }
    }

    init(_ rest: inout Slice<UnsafeRawBufferPointer>) throws {
        let head: Int = try Self.number(&rest)
        let (kind, count): (Int, Int) = (head & 3, head >> 2)
        isNil = kind == 0
        guard kind >= 2 else {
            bytes = Array(try Self.take(count, &rest))
            return
        }
        for _ in 0..<(kind == 3 ? count : 0) {
            keys.append(String(decoding: try Self.take(try Self.number(&rest), &rest), as: UTF8.self))
        }
        for _ in 0..<count { children.append(try StateTree(&rest)) }
    }

    /// Appends a varint: seven bits in each byte, the lowest first.
    private static func append(_ number: Int, to target: inout [UInt8]) {
        target.append(UInt8(number & 127) | (number > 127 ? 128 : 0))
        if number > 127 { append(number >> 7, to: &target) }
    }

    private static func number(_ rest: inout Slice<UnsafeRawBufferPointer>) throws -> Int {
        var number: Int = 0
        for shift in stride(from: 0, to: 56, by: 7) {
            guard let byte: UInt8 = rest.popFirst() else { break }
            number |= Int(byte & 127) << shift
            if byte < 128 { return number }
        }
        throw StateCoding.misfit
    }

    private static func take(_ count: Int, _ rest: inout Slice<UnsafeRawBufferPointer>) throws -> UnsafeRawBufferPointer
    {
        guard count <= rest.count else { throw StateCoding.misfit }
        defer { rest.removeFirst(count) }
        return UnsafeRawBufferPointer(rebasing: rest.prefix(count))
    }
}

/// An array of values without references is copied whole.
private protocol AnyArray {
    static var isPlain: Bool { get }
    var plainBytes: [UInt8] { get }

    init?(plainBytes: [UInt8])
}

extension Array: AnyArray {
    fileprivate static var isPlain: Bool { _isPOD(Element.self) }

    fileprivate var plainBytes: [UInt8] { withUnsafeBytes { [UInt8]($0) } }

    fileprivate init?(plainBytes: [UInt8]) {
        let (length, rest): (Int, Int) = plainBytes.count.quotientAndRemainder(dividingBy: MemoryLayout<Element>.stride)
        guard rest == 0 else { return nil }
        self.init(unsafeUninitializedCapacity: length) { elements, count in
            UnsafeMutableRawBufferPointer(elements).copyBytes(from: plainBytes)
            count = length
        }
    }
}
