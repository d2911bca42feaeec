/// Dataprism supports pgvector's type `vector`, which holds embeddings for similarity search, and stores it as a
/// `real[]` without NULLs. This type validates such a value, computes distances between two vectors, and converts the
/// text form `[1,2,3]`. It reads the column's bytes in place, so it is valid only as long as the column.
package struct VectorBytes {
    private let values: UnsafeRawPointer
    package let count: Int

    /// pgvector's limit.
    package static let dimensionsMax: Int = 16_000

    package init(_ raw: UnsafeRawBufferPointer) throws(RowFailure) {
        count = Int(raw.loadUnaligned(as: UInt32.self))
        guard (1...Self.dimensionsMax).contains(count), let base: UnsafeRawPointer = raw.baseAddress else {
            throw Self.failure("a vector is a list of 1 to \(Self.dimensionsMax) numbers, without NULLs")
        }
        values = base + 4
    }

    private static func failure(_ message: String) -> RowFailure { RowFailure(.dataException, message) }

    package subscript(place: Int) -> Float { values.loadUnaligned(fromByteOffset: 4 &* place, as: Float.self) }

    package func check(dimensions: Int?) throws(RowFailure) {
        if let dimensions, dimensions != count { throw Self.failure("expected \(dimensions) dimensions, not \(count)") }
        for place in 0..<count where !self[place].isFinite {
            throw Self.failure("\(self[place].isNaN ? "NaN" : "infinite value") not allowed in vector")
        }
    }

    package func check(like other: VectorBytes) throws(RowFailure) {
        guard count == other.count else {
            throw Self.failure("different vector dimensions \(count) and \(other.count)")
        }
    }

    package func dot(_ other: VectorBytes) -> Double { sum(other) { $0 * $1 } }
    package func squaredDistance(_ other: VectorBytes) -> Double { sum(other) { ($0 - $1) * ($0 - $1) } }
    package func taxicabDistance(_ other: VectorBytes) -> Double { sum(other) { pointwiseMax($0 - $1, $1 - $0) } }

    /// The order of additions is fixed, so all CPUs give the same bits.
    @inline(__always)
    private func sum(_ other: VectorBytes, _ term: (SIMD4<Float>, SIMD4<Float>) -> SIMD4<Float>) -> Double {
        @inline(__always) func part(_ offset: Int) -> SIMD4<Float> {
            term(
                values.loadUnaligned(fromByteOffset: offset, as: SIMD4<Float>.self),
                other.values.loadUnaligned(fromByteOffset: offset, as: SIMD4<Float>.self))
        }
        // A wider type would not stay in registers.
        var sums: (SIMD4<Float>, SIMD4<Float>, SIMD4<Float>, SIMD4<Float>) = (.zero, .zero, .zero, .zero)
        for block in 0..<count / 16 {
            sums.0 += part(64 &* block)
            sums.1 += part(64 &* block &+ 16)
            sums.2 += part(64 &* block &+ 32)
            sums.3 += part(64 &* block &+ 48)
        }
        var total: Float = (sums.0 + sums.1 + sums.2 + sums.3).sum()
        for place in count & ~15..<count {
            total += term(SIMD4(repeating: self[place]), SIMD4(repeating: other[place]))[0]
        }
        return Double(total)
    }

    package static func value(of text: String) throws(RowFailure) -> Datum {
        let value: Datum
        do { value = try TextFormat.parse(text, as: .array(of: .real)) } catch {
            throw RowFailure(error.code, "invalid input syntax for type vector: \"\(text.prefix(200))\"")
        }
        return try TypeModifier.vector(nil).applied(to: value, isExplicit: false)
    }

    package static func text(of value: Datum) -> String { "[" + TextFormat.string(value).dropFirst().dropLast() + "]" }

    /// Turns the text of an array, which begins at `start`, into that of a vector.
    package static func bracket(_ text: inout [UInt8], from start: Int = 0) {
        text[start] = UInt8(ascii: "[")
        text[text.count - 1] = UInt8(ascii: "]")
    }
}
