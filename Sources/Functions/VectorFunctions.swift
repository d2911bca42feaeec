/// Implements the functions and operators of `vector`, the type for embeddings from PostgreSQL's extension pgvector:
/// casts, distances such as `<->`, norms, and arithmetic element by element.
///
/// At run time, a vector is a plain `real[]`, so the argument types cannot select a function. The functions therefore
/// have internal names, like `vector_l2`. The binder, the stage of the SQL compiler that still knows the declared
/// types, translates the user's calls into these names.
package enum VectorFunctions {
    /// The keys of these functions begin with this prefix.
    package static let prefix: String = "vector_"
    package static let type: DataType = .array(of: .real)

    package static let all: [ScalarFunction] = [
        // If the second argument is 0, the vector may have any number of dimensions.
        RowKernels.bytes(prefix + "check", [type, .integer], returns: type, "") { (row, out) throws(RowFailure) in
            try row.floats(0).check(dimensions: row.integer(1) == 0 ? nil : row.integer(1))
            out.append(row.text(0))
        },
        RowKernels.value(prefix + "dims", [type], .integer, "") { (row) throws(RowFailure) -> Int32? in
            Int32(try row.floats(0).count)
        },
        RowKernels.value(prefix + "norm", [type], .double, "") { (row) throws(RowFailure) -> Double? in
            try row.floats(0).norm
        },
        RowKernels.bytes(prefix + "unit", [type], returns: type, "") { (row, out) throws(RowFailure) in
            let own: VectorBytes = try row.floats(0)
            let norm: Double = own.norm
            try out.append(floats: own.count) { norm == 0 ? 0 : Float(Double(own[$0]) / norm) }
        },
        distance("l2") { $0.squaredDistance($1).squareRoot() }, distance("l1") { $0.taxicabDistance($1) },
        distance("dot") { $0.dot($1) }, distance("negative_dot") { -$0.dot($1) },
        distance("cosine") { first, second in
            let similarity: Double = first.dot(second) / (first.dot(first) * second.dot(second)).squareRoot()
            return similarity.isNaN ? .nan : 1 - min(max(similarity, -1), 1)
        },
        arithmetic("plus") { $0 + $1 }, arithmetic("minus") { $0 - $1 }, arithmetic("times") { $0 * $1 },
        ModifierFunctions.array(text),
    ]

    private static let text: ScalarFunction = RowKernels.bytes(prefix + "text", [.text], "") {
        (row, out) throws(RowFailure) in
        out.append(Array(VectorBytes.text(of: try VectorBytes.value(of: row.string(0))).utf8))
    }

    private static func distance(_ name: String, _ body: @escaping @Sendable (VectorBytes, VectorBytes) -> Double)
        -> ScalarFunction
    {
        RowKernels.value(prefix + name, [type, type], .double, "") { (row) throws(RowFailure) -> Double? in
            let (first, second) = try row.twoVectors()
            return body(first, second)
        }
    }

    private static func arithmetic(_ name: String, _ body: @escaping @Sendable (Float, Float) -> Float)
        -> ScalarFunction
    {
        RowKernels.bytes(prefix + name, [type, type], returns: type, "") { (row, out) throws(RowFailure) in
            let (first, second) = try row.twoVectors()
            try out.append(floats: first.count) { body(first[$0], second[$0]) }
        }
    }
}

extension VectorBytes {
    fileprivate var norm: Double { (0..<count).reduce(0) { $0 + Double(self[$1]) * Double(self[$1]) }.squareRoot() }
}

extension ArgumentRow {
    fileprivate func floats(_ argument: Int) throws(RowFailure) -> VectorBytes {
        try VectorBytes(UnsafeRawBufferPointer(text(argument)))
    }

    fileprivate func twoVectors() throws(RowFailure) -> (VectorBytes, VectorBytes) {
        let first: VectorBytes = try floats(0)
        let second: VectorBytes = try floats(1)
        try first.check(like: second)
        return (first, second)
    }
}

extension TextWriter {
    fileprivate mutating func append(floats count: Int, _ value: (Int) -> Float) throws(RowFailure) {
        for place in 0..<count where !value(place).isFinite {
            throw RowFailure(.numericValueOutOfRange, "value out of range: overflow")
        }
        for place in -1..<count {
            withUnsafeBytes(of: place < 0 ? UInt32(count) : value(place).bitPattern) { append(ValueBytes.text($0)) }
        }
    }
}
