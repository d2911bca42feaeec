/// Splits the text of a JSON object into its top-level fields, without parsing or copying their values. It serves code
/// that only needs to find, rename or add a field of a record.
package struct JSONFields {
    package struct Field {
        /// Between its quotes, as it is written.
        package var name: UnsafeRawBufferPointer
        package var value: UnsafeRawBufferPointer
    }

    /// The fields of the object that was read last, in the order of its text.
    package private(set) var fields: [Field] = []
    private var text = UnsafeRawBufferPointer(start: nil, count: 0)
    private var position = 0

    package init() {}

    /// The value of the first field with a name that needs no escapes.
    package subscript(name: StaticString) -> UnsafeRawBufferPointer? {
        let name = UnsafeBufferPointer(start: name.utf8Start, count: name.utf8CodeUnitCount)
        return fields.first { $0.name.elementsEqual(name) }?.value
    }

    /// Finds the fields of a text, which must stay where it is while they are used; false if it is no object.
    package mutating func read(_ text: UnsafeRawBufferPointer) -> Bool {
        self.text = text
        position = 0
        fields.removeAll(keepingCapacity: true)
        skipBlanks()
        guard take(UInt8(ascii: "{")) else { return false }
        skipBlanks()
        if take(UInt8(ascii: "}")) { return isAtEnd() }
        while true {
            skipBlanks()
            let name = position
            guard skipString() else { return false }
            let nameEnd = position
            skipBlanks()
            guard take(UInt8(ascii: ":")) else { return false }
            skipBlanks()
            let value = position
            guard skipValue() else { return false }
            fields.append(Field(name: part(name + 1, nameEnd - 1), value: part(value, position)))
            skipBlanks()
            if take(UInt8(ascii: ",")) { continue }
            return take(UInt8(ascii: "}")) && isAtEnd()
        }
    }

    /// Finds the elements of an array, as fields without names; false if it is no array.
    package mutating func read(array text: UnsafeRawBufferPointer) -> Bool {
        (self.text, position) = (text, 0)
        fields.removeAll(keepingCapacity: true)
        guard take(UInt8(ascii: "[")) else { return false }
        skipBlanks()
        if take(UInt8(ascii: "]")) { return isAtEnd() }
        repeat {
            skipBlanks()
            let value = position
            guard skipValue() else { return false }
            fields.append(Field(name: part(value, value), value: part(value, position)))
            skipBlanks()
        } while take(UInt8(ascii: ","))
        return take(UInt8(ascii: "]")) && isAtEnd()
    }

    private func part(_ start: Int, _ end: Int) -> UnsafeRawBufferPointer {
        UnsafeRawBufferPointer(rebasing: text[start..<end])
    }

    private mutating func isAtEnd() -> Bool {
        skipBlanks()
        return position == text.count
    }

    private mutating func take(_ byte: UInt8) -> Bool {
        guard position < text.count, text[position] == byte else { return false }
        position += 1
        return true
    }

    private mutating func skipBlanks() {
        while position < text.count, text[position] <= 0x20 { position += 1 }
    }

    private mutating func skipString() -> Bool {
        guard take(UInt8(ascii: "\"")) else { return false }
        while position < text.count {
            let byte = text[position]
            position += byte == UInt8(ascii: "\\") ? 2 : 1
            if byte == UInt8(ascii: "\"") { return true }
        }
        return false
    }

    /// Skips a string, an object, an array, or whatever stands before the next separator.
    private mutating func skipValue() -> Bool {
        let start = position
        var depth = 0
        while position < text.count {
            switch text[position] {
            case UInt8(ascii: "\""):
                guard skipString() else { return false }
                if depth == 0 { return true }
                continue
            case UInt8(ascii: "{"), UInt8(ascii: "["): depth += 1
            case UInt8(ascii: "}"), UInt8(ascii: "]"):
                if depth == 0 { return position > start }
                depth -= 1
                if depth == 0 {
                    position += 1
                    return true
                }
            case UInt8(ascii: ","): if depth == 0 { return position > start }
            case 0...0x20: if depth == 0 { return true }
            default: break
            }
            position += 1
        }
        return false
    }
}
