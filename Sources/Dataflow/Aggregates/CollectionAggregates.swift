/// Builds the results of array_agg, json[b]_agg and json[b]_object_agg, which collect all rows of a group into one
/// value. ``OrderedState`` keeps the rows, and passes them here in order.
enum CollectionAggregates {
    /// `columns` are the arguments of all groups' rows, one group after another. Group *i* ends at `ends[i]`. Without
    /// rows, the result is NULL.
    static func results(
        _ call: AggregateCall, _ columns: [Column], _ ends: [Int], _ failures: inout [RowError]
    ) -> Column {
        if call.function == .arrayAgg, let element = columns[0].type.element {
            return stacked(columns[0], element, ends, &failures)
        }
        if call.function == .arrayAgg {
            return arrays(call.type, columns[0], ends) { $0 == 0 ? ends[0] == 0 : ends[$0] == ends[$0 - 1] }
        }
        if call.type == .json { return texts(call, columns, ends, &failures) }
        let builder = ColumnBuilder(type: .jsonb, capacity: ends.count)
        var writer = JSONBWriter()
        var start = 0
        for (group, end) in ends.enumerated() {
            defer { start = end }
            guard end > start else {
                builder.appendNull()
                continue
            }
            writer.reset()
            do throws(RowFailure) {
                if call.function == .jsonbAgg {
                    writer.beginArray()
                    for row in start..<end { try JSONBBuilding.append(columns[0], row, &writer) }
                    writer.endArray()
                } else {
                    if let failure = keyFailure(columns[0], start..<end) { throw failure }
                    writer.beginObject()
                    for row in start..<end {
                        JSONBBuilding.key(columns[0], row, &writer)
                        try JSONBBuilding.append(columns[1], row, &writer)
                    }
                    writer.endObject()
                }
            } catch {
                failures.append(RowError(row: group, error))
                builder.appendNull()
                continue
            }
            writer.bytes.withUnsafeBufferPointer { builder.append(utf8: $0) }
        }
        return builder.finish()
    }

    /// Returns the error for the first invalid object key in these rows, or nil if all keys are valid.
    private static func keyFailure(_ keys: Column, _ rows: Range<Int>) -> RowFailure? {
        do throws(RowFailure) {
            for row in rows { try JSONBBuilding.checkKey(keys, row, null: "field name must not be null") }
            return nil
        } catch {
            return error
        }
    }

    /// Computes json_agg and json_object_agg. json_agg puts each element on a new line if the elements are arrays, or
    /// if the call has a second argument.
    private static func texts(
        _ call: AggregateCall, _ columns: [Column], _ ends: [Int], _ failures: inout [RowError]
    ) -> Column {
        let builder = ColumnBuilder(type: .json, capacity: ends.count)
        let isArray = call.function == .jsonAgg
        let hasLines = isArray && (columns.count > 1 || columns[0].type.element != nil)
        var text: [UInt8] = []
        var start = 0
        for (group, end) in ends.enumerated() {
            defer { start = end }
            if !isArray, let failure = keyFailure(columns[0], start..<end) {
                failures.append(RowError(row: group, failure))
            } else if start < end {
                text.removeAll(keepingCapacity: true)
                text.append(contentsOf: (isArray ? "[" : "{ ").utf8)
                for row in start..<end {
                    let isOnLine = hasLines && !columns[0].isNull(row)
                    if row > start { text.append(contentsOf: (isOnLine ? ", \n " : ", ").utf8) }
                    if !isArray {
                        JSONText.appendKey(columns[0], row, to: &text)
                        text.append(contentsOf: " : ".utf8)
                    }
                    JSONText.append(columns[isArray ? 0 : 1], row, to: &text)
                }
                text.append(contentsOf: (isArray ? "]" : " }").utf8)
                text.withUnsafeBufferPointer { builder.append(utf8: $0) }
                continue
            }
            builder.appendNull()
        }
        return builder.finish()
    }

    /// Stacks each group's arrays, which must have the same shape, into one array with one more dimension.
    private static func stacked(_ arrays: Column, _ element: DataType, _ ends: [Int], _ failures: inout [RowError])
        -> Column
    {
        let builder = ColumnBuilder(type: arrays.type, capacity: ends.count)
        var start = 0
        for (group, end) in ends.enumerated() {
            defer { start = end }
            var stack = ArrayStack(element: element)
            var failure: RowFailure?
            for row in start..<end where failure == nil {
                if arrays.isNull(row) {
                    failure = RowFailure(.nullValueNotAllowed, "cannot accumulate null arrays")
                    continue
                }
                arrays.withRaw(row) { raw in
                    let array = ArrayBytes(raw, element: element)
                    if array.count == 0 {
                        failure = RowFailure(.arraySubscriptError, "cannot accumulate empty arrays")
                    } else if !stack.append(array) {
                        failure = RowFailure(
                            .arraySubscriptError, "cannot accumulate arrays of different dimensionality")
                    } else if stack.dimensionCount > ArrayBytes.dimensionsMax {
                        failure = .tooManyDimensions(stack.dimensionCount)
                    }
                }
            }
            if let failure { failures.append(RowError(row: group, failure)) }
            if start == end || failure != nil {
                builder.appendNull()
            } else {
                stack.finish().withUnsafeBufferPointer { builder.append(utf8: $0) }
            }
        }
        return builder.finish()
    }

    /// One array of each group's values.
    static func arrays(_ type: DataType, _ values: Column, _ ends: [Int], isNull: (Int) -> Bool) -> Column {
        let builder = ColumnBuilder(type: type, capacity: ends.count)
        var writer = ArrayBytes.Writer(element: values.type)
        var bytes: [UInt8] = []
        var start = 0
        for (group, end) in ends.enumerated() {
            defer { start = end }
            if isNull(group) {
                builder.appendNull()
                continue
            }
            bytes.removeAll(keepingCapacity: true)
            for row in start..<end {
                if values.isNull(row) { writer.append(nil) } else { values.withRaw(row) { writer.append($0) } }
            }
            writer.finish(into: &bytes)
            bytes.withUnsafeBufferPointer { builder.append(utf8: $0) }
        }
        return builder.finish()
    }
}
