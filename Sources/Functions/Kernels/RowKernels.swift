/// Dataprism evaluates SQL on batches of rows. These helpers take a closure `row` that computes a function for one row,
/// and return a ``ScalarFunction`` whose *kernel* (its loop over a batch) calls that closure. They suit functions whose
/// work per row costs much more than a call: text, patterns, templates, JSON and arrays. Cheap arithmetic belongs in
/// ``Kernels``, whose loops have no calls.
///
/// `row` returns the value, or nil for NULL, or throws to fail that one row. If the function is *strict* (NULL in, NULL
/// out), `row` is not called for rows with a NULL argument. `state` is made once for each batch, and keeps what helps
/// with the next rows, such as a compiled pattern.
enum RowKernels {
    /// A function with a result of a fixed size.
    static func value<R: FixedWidthValue, State>(
        _ name: String, _ arguments: [DataType], _ result: DataType, isStrict: Bool = true, _ documentation: String,
        state makeState: @escaping @Sendable () -> State,
        _ row: @escaping @Sendable (ArgumentRow, inout State) throws(RowFailure) -> R?
    ) -> ScalarFunction {
        ScalarFunction(name, arguments, result, isStrict: isStrict, documentation) {
            columns, count, validity, errors in
            ArgumentRow.with(columns) { place in
                var state = makeState()
                var nulls = PooledList<Int32>()
                var work = LongWork.Meter()
                let stride = MemoryLayout<R>.stride
                precondition(result.storage.stride == stride)
                let buffer = ColumnBuffer(capacity: count * stride)
                buffer.base.initializeMemory(as: UInt8.self, repeating: 0, count: count * stride)
                let out = buffer.base.assumingMemoryBound(to: R.self)
                Kernels.forEachValid(count, validity) { i in
                    place.move(to: i)
                    do throws(RowFailure) {
                        try work.spend(LongWork.Meter.row)
                        if let value = try row(place, &state) { out[i] = value } else { nulls.append(Int32(i)) }
                    } catch {
                        errors.append(RowError(row: i, error))
                    }
                }
                return Column(type: result, count: count, validity: nil, values: buffer, bytes: nil).settingNull(nulls)
            }
        }
    }

    static func value<R: FixedWidthValue>(
        _ name: String, _ arguments: [DataType], _ result: DataType, isStrict: Bool = true, _ documentation: String,
        _ row: @escaping @Sendable (ArgumentRow) throws(RowFailure) -> R?
    ) -> ScalarFunction {
        value(name, arguments, result, isStrict: isStrict, documentation, state: {}) {
            (place, _) throws(RowFailure) -> R? in try row(place)
        }
    }

    /// Makes a function that returns a boolean.
    static func predicate<State>(
        _ name: String, _ arguments: [DataType], isStrict: Bool = true, _ documentation: String,
        state makeState: @escaping @Sendable () -> State,
        _ row: @escaping @Sendable (ArgumentRow, inout State) throws(RowFailure) -> Bool?
    ) -> ScalarFunction {
        value(name, arguments, .boolean, isStrict: isStrict, documentation, state: makeState) {
            (place, state) throws(RowFailure) -> UInt8? in
            try row(place, &state).map { $0 ? 1 : 0 }
        }
    }

    static func predicate(
        _ name: String, _ arguments: [DataType], isStrict: Bool = true, _ documentation: String,
        _ row: @escaping @Sendable (ArgumentRow) throws(RowFailure) -> Bool?
    ) -> ScalarFunction {
        predicate(name, arguments, isStrict: isStrict, documentation, state: {}) {
            (place, _) throws(RowFailure) -> Bool? in try row(place)
        }
    }

    /// A function whose result is text or another type made of bytes. `row` appends them or calls
    /// ``TextWriter/setNull()``.
    static func bytes<State>(
        _ name: String, _ arguments: [DataType], returns result: DataType = .text, isStrict: Bool = true,
        _ documentation: String, state makeState: @escaping @Sendable () -> State,
        _ row: @escaping @Sendable (ArgumentRow, inout State, inout TextWriter) throws(RowFailure) -> Void
    ) -> ScalarFunction {
        ScalarFunction(name, arguments, result, isStrict: isStrict, documentation) {
            columns, count, validity, errors in
            ArgumentRow.with(columns) { place in
                var state = makeState()
                return TextKernels.rows(count, validity, count * 16, type: result, &errors) {
                    (i, out) throws(RowFailure) in
                    place.move(to: i)
                    try row(place, &state, &out)
                }
            }
        }
    }

    static func bytes(
        _ name: String, _ arguments: [DataType], returns result: DataType = .text, isStrict: Bool = true,
        _ documentation: String, _ row: @escaping @Sendable (ArgumentRow, inout TextWriter) throws(RowFailure) -> Void
    ) -> ScalarFunction {
        bytes(name, arguments, returns: result, isStrict: isStrict, documentation, state: {}) {
            (place, _, out) throws(RowFailure) in try row(place, &out)
        }
    }
}
