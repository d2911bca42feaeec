/// Parses and prints PostgreSQL's text form of arrays: `{1,NULL,"a b"}`, `{{1,2},{3,4}}`, `[0:1]={a,b}`.
package enum ArrayText {
    /// Returns the array's bounds as text, such as `[0:1][1:3]`.
    package static func bounds(of array: ArrayBytes) -> [UInt8] {
        array.shape.flatMap { "[\($0.lowerBound):\($0.upperBound - 1)]".utf8 }
    }

    package static func append(_ array: ArrayBytes, to text: inout [UInt8]) {
        if array.hasStarts { text += bounds(of: array) + [UInt8(ascii: "=")] }
        text.append(UInt8(ascii: "{"))
        var cell: [UInt8] = []
        let sizes = array.partSizes
        for index in 0..<array.count {
            if index > 0 { text.append(UInt8(ascii: ",")) }
            for size in sizes where index % size == 0 { text.append(UInt8(ascii: "{")) }
            append(array.raw(index), array.element, &cell, to: &text)
            for size in sizes where (index + 1) % size == 0 { text.append(UInt8(ascii: "}")) }
        }
        text.append(UInt8(ascii: "}"))
    }

    private static func append(
        _ raw: UnsafeRawBufferPointer?, _ type: DataType, _ cell: inout [UInt8], to text: inout [UInt8]
    ) {
        guard let raw else { return text.append(contentsOf: "NULL".utf8) }
        cell.removeAll(keepingCapacity: true)
        TextFormat.append(type, raw, to: &cell)
        guard needsQuotes(cell) else { return text.append(contentsOf: cell) }
        text.append(UInt8(ascii: "\""))
        for byte in cell {
            if byte == 0x22 || byte == 0x5C { text.append(0x5C) }
            text.append(byte)
        }
        text.append(UInt8(ascii: "\""))
    }

    private static func needsQuotes(_ cell: [UInt8]) -> Bool {
        if cell.isEmpty || isNullWord(cell[...]) { return true }
        return cell.contains { byte in
            isBlank(byte) || byte == 0x22 || byte == 0x5C || byte == 0x7B || byte == 0x7D || byte == 0x2C
        }
    }

    private static func isNullWord(_ cell: ArraySlice<UInt8>) -> Bool {
        cell.count == 4 && zip(cell, "null".utf8).allSatisfy { $0 | 0x20 == $1 }
    }

    private static func isBlank(_ byte: UInt8) -> Bool { byte == 0x20 || byte >= 9 && byte <= 13 }

    /// Parses the text of an array. An error has the row number 0. `isFlat` keeps the behaviour with which the oldest
    /// tables read their records: the array must have one dimension that begins at 1, and its upper bound is not
    /// checked.
    package static func parse(
        _ text: UnsafeBufferPointer<UInt8>, element: DataType, isRecord: Bool, isFlat: Bool,
        within budget: inout GrowthBudget
    ) throws(RowError) -> Datum {
        // A pgvector `vector` is written with square brackets.
        if element == .real, !isRecord, case let list = TextFormat.trim(text), list.first == UInt8(ascii: "["),
            list.last == UInt8(ascii: "]")
        {
            return try ([UInt8(ascii: "{")] + list.dropFirst().dropLast() + [UInt8(ascii: "}")]).withUnsafeBufferPointer
            { own throws(RowError) in
                try parse(own, element: element, isRecord: false, isFlat: true, within: &budget)
            }
        }
        var parser = Parser(text: text, element: element, isRecord: isRecord, isFlat: isFlat, budget: budget)
        defer { budget = parser.budget }
        // Huge numbers take long to compute, so all elements are measured before the first is read.
        if GrowthBudget.mayGrow(element), text.contains(where: { $0 | 0x20 == UInt8(ascii: "e") }) {
            parser.onlyMeasures = true
            _ = try parser.parse()
            parser.onlyMeasures = false
            parser.position = 0
        }
        return try parser.parse()
    }

    private struct Parser {
        let text: UnsafeBufferPointer<UInt8>
        let element: DataType
        let isRecord: Bool
        let isFlat: Bool
        /// The budget that all elements share.
        var budget: GrowthBudget
        /// If set, the parser only takes each element's growth from the budget, and reads the element as NULL.
        var onlyMeasures: Bool = false
        var position = 0

        private var malformed: RowError {
            let shown = String(decoding: text.prefix(200), as: UTF8.self)
            return RowError(row: 0, code: .invalidTextRepresentation, message: "malformed array literal: \"\(shown)\"")
        }

        private func refused(_ what: String) -> RowError {
            RowError(row: 0, code: .featureNotSupported, message: "\(what) not supported")
        }

        private var peek: UInt8? { position < text.count ? text[position] : nil }

        private mutating func skipBlanks() {
            while let byte = peek, ArrayText.isBlank(byte) { position += 1 }
        }

        mutating func parse() throws(RowError) -> Datum {
            skipBlanks()
            let shape = peek == UInt8(ascii: "[") ? try bounds() : []
            guard peek == UInt8(ascii: "{") else { throw malformed }
            let values = try list(dimension: 1)
            skipBlanks()
            guard position == text.count else { throw malformed }
            let starts = shape.contains { $0.lowerBound != 1 } ? shape.map(\.lowerBound) : nil
            let array = Datum.array(values, element, starts: starts)
            guard shape.isEmpty || shape.map(\.count) == Self.shape(array) else { throw malformed }
            return array
        }

        /// Reads what is between brackets: elements, or the parts of a further dimension, which must have the same
        /// shape.
        private mutating func list(dimension: Int) throws(RowError) -> [Datum] {
            position += 1
            var values: [Datum] = []
            var hasParts = false
            skipBlanks()
            if dimension == 1, peek == UInt8(ascii: "}") {
                position += 1
                return []
            }
            while true {
                skipBlanks()
                if peek == UInt8(ascii: "{") {
                    if isFlat { throw refused("arrays of several dimensions are") }
                    guard dimension < ArrayBytes.dimensionsMax else {
                        throw RowError(row: 0, .tooManyDimensions(dimension + 1))
                    }
                    hasParts = true
                    values.append(.array(try list(dimension: dimension + 1), element))
                } else {
                    values.append(try value())
                }
                if hasParts, Self.shape(values[0]) != Self.shape(values[values.count - 1]) { throw malformed }
                guard values.count <= ArrayBytes.countMax else {
                    throw RowError(
                        row: 0, code: .programLimitExceeded,
                        message: "array size exceeds the maximum allowed (\(ArrayBytes.countMax))")
                }
                skipBlanks()
                let next = peek
                position += 1
                if next == UInt8(ascii: ",") { continue }
                guard next == UInt8(ascii: "}") else { throw malformed }
                return values
            }
        }

        private static func shape(_ value: Datum) -> [Int] {
            guard case .array(let parts, _, _) = value else { return [] }
            return [parts.count] + (parts.first.map(shape) ?? [])
        }

        /// Reads `[1:n]=`, with one range for each dimension. Returns the shape that the elements must have, if any.
        private mutating func bounds() throws(RowError) -> ArrayBytes.Shape {
            var bounds = [try bound()]
            if isFlat, peek == UInt8(ascii: "[") { throw refused("arrays of several dimensions are") }
            skipBlanks()
            while !isFlat, peek == UInt8(ascii: "[") {
                bounds.append(try bound())
                skipBlanks()
            }
            guard peek == UInt8(ascii: "=") else { throw malformed }
            position += 1
            skipBlanks()
            if isFlat {
                if bounds[0].lower == 1 { return [] }
                throw refused("an array whose indices begin with \(bounds[0].lower) is")
            }
            do throws(RowFailure) {
                if bounds.count > ArrayBytes.dimensionsMax { throw .tooManyDimensions(bounds.count) }
                return try bounds.map { (lower, upper) throws(RowFailure) in
                    if upper < lower {
                        throw RowFailure(.arraySubscriptError, "upper bound cannot be less than lower bound")
                    }
                    let count = Int(Int32(clamping: upper)) - Int(Int32(clamping: lower)) + 1
                    return try ArrayBytes.indices(from: lower, count: count)
                }
            } catch {
                throw RowError(row: 0, error)
            }
        }

        private mutating func bound() throws(RowError) -> (lower: Int, upper: Int) {
            position += 1
            func number() -> Int? {
                let start = position
                if peek == UInt8(ascii: "-") || peek == UInt8(ascii: "+") { position += 1 }
                while let byte = peek, byte >= 0x30, byte <= 0x39 { position += 1 }
                return Int(String(decoding: text[start..<position], as: UTF8.self))
            }
            guard let first = number() else { throw malformed }
            var bound = (lower: 1, upper: first)
            if peek == UInt8(ascii: ":") {
                position += 1
                guard let second = number() else { throw malformed }
                bound = (first, second)
            }
            guard peek == UInt8(ascii: "]") else { throw malformed }
            position += 1
            return bound
        }

        private mutating func value() throws(RowError) -> Datum {
            skipBlanks()
            var cell: [UInt8] = []
            var isQuoted = false
            // An element with a backslash is never the word NULL.
            var isEscaped = false
            // Blanks before this position must not be removed.
            var kept = 0
            scan: while let byte = peek {
                switch byte {
                case UInt8(ascii: "{"): throw malformed
                case UInt8(ascii: ","), UInt8(ascii: "}"): break scan
                case UInt8(ascii: "\""):
                    guard !isQuoted, cell.isEmpty else { throw malformed }
                    isQuoted = true
                    position += 1
                    try quoted(&cell)
                    skipBlanks()
                    guard peek == UInt8(ascii: ",") || peek == UInt8(ascii: "}") else { throw malformed }
                case UInt8(ascii: "\\"):
                    position += 1
                    guard let escaped = peek else { throw malformed }
                    cell.append(escaped)
                    position += 1
                    kept = cell.count
                    isEscaped = true
                default:
                    cell.append(byte)
                    position += 1
                    if !ArrayText.isBlank(byte) { kept = cell.count }
                }
            }
            if !isQuoted {
                cell.removeLast(cell.count - kept)
                if cell.isEmpty { throw malformed }
                if !isEscaped, ArrayText.isNullWord(cell[...]) { return .null }
            }
            return try cell.withUnsafeBufferPointer { bytes throws(RowError) in
                guard onlyMeasures else { return try TextFormat.parse(bytes, as: element, isRecord: isRecord) }
                do throws(RowFailure) { try budget.take(growthOf: bytes, as: element) } catch {
                    throw RowError(row: 0, error)
                }
                return .null
            }
        }

        private mutating func quoted(_ cell: inout [UInt8]) throws(RowError) {
            while let byte = peek {
                position += 1
                if byte == UInt8(ascii: "\"") { return }
                guard byte == UInt8(ascii: "\\") else {
                    cell.append(byte)
                    continue
                }
                guard let escaped = peek else { throw malformed }
                cell.append(escaped)
                position += 1
            }
            throw malformed
        }
    }
}
