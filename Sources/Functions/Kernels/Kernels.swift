/// Dataprism evaluates SQL on batches of rows, column by column, but a function such as `abs` is easiest to write for a
/// single value. These helpers wrap such a closure in a *kernel*: a loop that computes the function for a whole batch,
/// over raw buffers. A row is *valid* if none of its arguments is NULL; the other rows hold undefined bits.
///
/// There are three families of helpers:
/// - ``unary(_:_:_:_:_:)`` and ``binary(_:_:_:_:_:_:)`` are for functions that cannot fail.
/// - The `flagged…` helpers compute every row, valid or not, and OR together a flag whose sign bit means failure. Only
///   if that bit is set are the rows examined again. So the loop has no branches and becomes SIMD code.
/// - The `row…` helpers call the closure only for valid rows. They are for functions that are expensive or must not see
///   undefined values.
///
/// The helpers are inlined where a table of functions uses them, so that the closure becomes a part of the loop.
/// Otherwise, a call for each row would make them about ten times slower (see `FunctionSpeedTests`).
package enum Kernels {
    package typealias Failure = RowFailure

    // MARK: functions that cannot fail

    @inline(__always)
    static func unary<A: FixedWidthValue, R: FixedWidthValue>(
        _ name: String, _ a: DataType, _ result: DataType, _ documentation: String, _ row: @escaping @Sendable (A) -> R
    ) -> ScalarFunction {
        ScalarFunction(name, [a], result, documentation) { arguments, count, _, _ in
            arguments[0].withValues(as: A.self) { x in
                Column(type: result, count: count) { (out: UnsafeMutableBufferPointer<R>) in
                    for i in 0..<count { out[unchecked: i] = row(x[unchecked: i]) }
                }
            }
        }
    }

    @inline(__always)
    static func binary<A: FixedWidthValue, B: FixedWidthValue, R: FixedWidthValue>(
        _ name: String, _ a: DataType, _ b: DataType, _ result: DataType, _ documentation: String,
        _ row: @escaping @Sendable (A, B) -> R
    ) -> ScalarFunction {
        ScalarFunction(name, [a, b], result, documentation) { arguments, count, _, _ in
            arguments[0].withValues(as: A.self) { x in
                arguments[1].withValues(as: B.self) { y in
                    Column(type: result, count: count) { (out: UnsafeMutableBufferPointer<R>) in
                        for i in 0..<count { out[unchecked: i] = row(x[unchecked: i], y[unchecked: i]) }
                    }
                }
            }
        }
    }

    // MARK: flagged functions

    /// `row` returns the value, and a flag that is negative if it failed. `failure` gives the reason.
    @inline(__always)
    static func flaggedUnary<A: FixedWidthValue, R: FixedWidthValue, Flag: FixedWidthInteger & SignedInteger>(
        _ name: String, _ a: DataType, _ result: DataType, _ documentation: String,
        _ row: @escaping @Sendable (A) -> (R, Flag), failure: @escaping @Sendable (A) -> RowFailure
    ) -> ScalarFunction {
        ScalarFunction(name, [a], result, documentation) { arguments, count, validity, errors in
            arguments[0].withValues(as: A.self) { x in
                var flags: Flag = 0
                let column = Column(type: result, count: count) { (out: UnsafeMutableBufferPointer<R>) in
                    for i in 0..<count {
                        let (value, flag) = row(x[unchecked: i])
                        out[unchecked: i] = value
                        flags |= flag
                    }
                }
                if flags < 0 {
                    forEachValid(count, validity) { i in
                        if row(x[i]).1 < 0 { errors.append(RowError(row: i, failure(x[i]))) }
                    }
                }
                return column
            }
        }
    }

    @inline(__always)
    static func flaggedBinary<
        A: FixedWidthValue, B: FixedWidthValue, R: FixedWidthValue, Flag: FixedWidthInteger & SignedInteger
    >(
        _ name: String, _ a: DataType, _ b: DataType, _ result: DataType, _ documentation: String,
        _ row: @escaping @Sendable (A, B) -> (R, Flag), failure: @escaping @Sendable (A, B) -> RowFailure
    ) -> ScalarFunction {
        ScalarFunction(name, [a, b], result, documentation) { arguments, count, validity, errors in
            arguments[0].withValues(as: A.self) { x in
                arguments[1].withValues(as: B.self) { y in
                    var flags: Flag = 0
                    let column = Column(type: result, count: count) { (out: UnsafeMutableBufferPointer<R>) in
                        for i in 0..<count {
                            let (value, flag) = row(x[unchecked: i], y[unchecked: i])
                            out[unchecked: i] = value
                            flags |= flag
                        }
                    }
                    if flags < 0 {
                        forEachValid(count, validity) { i in
                            if row(x[i], y[i]).1 < 0 { errors.append(RowError(row: i, failure(x[i], y[i]))) }
                        }
                    }
                    return column
                }
            }
        }
    }

    // MARK: functions of valid rows

    @inline(__always)
    static func rowUnary<A: FixedWidthValue, R: FixedWidthValue>(
        _ name: String, _ a: DataType, _ result: DataType, _ documentation: String,
        _ row: @escaping @Sendable (A) throws(RowFailure) -> R
    ) -> ScalarFunction {
        ScalarFunction(name, [a], result, documentation) { arguments, count, validity, errors in
            arguments[0].withValues(as: A.self) { x in
                rows(result, count, validity, &errors) { i throws(RowFailure) -> R in try row(x[unchecked: i]) }
            }
        }
    }

    @inline(__always)
    static func rowBinary<A: FixedWidthValue, B: FixedWidthValue, R: FixedWidthValue>(
        _ name: String, _ a: DataType, _ b: DataType, _ result: DataType, _ documentation: String,
        _ row: @escaping @Sendable (A, B) throws(RowFailure) -> R
    ) -> ScalarFunction {
        ScalarFunction(name, [a, b], result, documentation) { arguments, count, validity, errors in
            arguments[0].withValues(as: A.self) { x in
                arguments[1].withValues(as: B.self) { y in
                    rows(result, count, validity, &errors) { i throws(RowFailure) -> R in
                        try row(x[unchecked: i], y[unchecked: i])
                    }
                }
            }
        }
    }

    /// Builds a column of a fixed-size type by calling `row` for each valid row. Failures are appended to `errors`.
    /// Failed and NULL rows hold zero.
    @inline(__always)
    package static func rows<R: FixedWidthValue>(
        _ result: DataType, _ count: Int, _ validity: Validity?, _ errors: inout [RowError],
        _ row: (Int) throws(RowFailure) -> R
    ) -> Column {
        let stride = MemoryLayout<R>.stride
        precondition(result.storage.stride == stride)
        let buffer = ColumnBuffer(capacity: count * stride)
        let out = buffer.base.assumingMemoryBound(to: R.self)
        if validity != nil { buffer.base.initializeMemory(as: UInt8.self, repeating: 0, count: count * stride) }
        forEachValid(count, validity) { i in
            do throws(RowFailure) {
                out[i] = try row(i)
            } catch {
                errors.append(RowError(row: i, error))
                (buffer.base + i * stride).initializeMemory(as: UInt8.self, repeating: 0, count: stride)
            }
        }
        return Column(type: result, count: count, validity: nil, values: buffer, bytes: nil)
    }

    /// Calls `body` for each valid row, in order.
    @inline(__always)
    static func forEachValid(_ count: Int, _ validity: Validity?, _ body: (Int) -> Void) {
        guard let validity else {
            for i in 0..<count { body(i) }
            return
        }
        precondition(validity.count == count)
        let words = validity.words.base.assumingMemoryBound(to: UInt64.self)
        var start = 0
        while start < count {
            var word = words[start >> 6]
            let length = min(64, count - start)
            if length < 64 { word &= (1 << UInt64(length)) &- 1 }
            while word != 0 {
                body(start &+ word.trailingZeroBitCount)
                word &= word &- 1
            }
            start += 64
        }
    }

    /// Lends the bytes of one row of a text column. Use it for single rows, not in loops.
    @inline(__always)
    package static func withBytes<Result>(_ column: Column, _ row: Int, _ body: (UnsafeBufferPointer<UInt8>) -> Result)
        -> Result
    {
        column.withText { offsets, bytes in body(TextKernels.slice(offsets, bytes, row)) }
    }
}
