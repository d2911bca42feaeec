/// A `numeric` column stores each value as a fixed-size ``Decimal`` of at most 38 digits. A larger number is called
/// "wide": its `Decimal` only points to a separate block of digits, and does not keep that block alive. So a column
/// that is built from other columns' values must copy their blocks, or its pointers would dangle. This extension does
/// that. It also converts numbers to and from one-element arrays, a form that has no pointers.
extension Column {
    /// Returns the column with its own copies of the blocks of all wide numbers. Before the call, others may own the
    /// blocks.
    package func owningWides() -> Column {
        guard type == .numeric else { return self }
        return withValues(as: Decimal.self) { source in
            // A NULL row may hold an address in a column that no longer exists.
            let rows = (0..<count).filter { source[unchecked: $0].isWide }
            if rows.isEmpty { return wides == nil ? self : sharing(values, wides: nil) }
            let size = rows.reduce(0) { isNull($1) ? $0 : $0 + source[$1].block.count }
            let (blocks, copies) = (ColumnBuffer(capacity: size), ColumnBuffer(capacity: values.capacity))
            copies.base.copyMemory(from: values.base, byteCount: count * MemoryLayout<Decimal>.stride)
            let target = copies.base.assumingMemoryBound(to: Decimal.self)
            var used = 0
            for row in rows {
                if isNull(row) {
                    target[row] = Decimal(0)
                    continue
                }
                let block = source[row].block
                let place = blocks.base + used
                place.copyMemory(from: block.baseAddress.unsafelyUnwrapped, byteCount: block.count)
                target[row] = Decimal(wideAt: place)
                used += block.count
            }
            return sharing(copies, wides: size == 0 ? nil : blocks)
        }
    }

    private func sharing(_ values: ColumnBuffer, wides: ColumnBuffer?) -> Column {
        Column(type: type, count: count, validity: validity, values: values, bytes: nil, wides: wides)
    }

    /// Converts a numeric column to arrays of one element each. Their bytes hold the whole number, even if it is wide.
    package func boxed() -> Column {
        let builder = ColumnBuilder(type: .array(of: type), capacity: count)
        var writer = ArrayBytes.Writer(element: type)
        var bytes: [UInt8] = []
        for row in 0..<count {
            if isNull(row) {
                builder.appendNull()
                continue
            }
            withRaw(row) { writer.append($0) }
            bytes.removeAll(keepingCapacity: true)
            writer.finish(into: &bytes)
            bytes.withUnsafeBufferPointer { builder.append(utf8: $0) }
        }
        return builder.finish()
    }

    /// Reverses ``boxed()``.
    package func unboxed() -> Column {
        guard let element = type.element else { preconditionFailure("\(type.name) is no array") }
        let builder = ColumnBuilder(type: element, capacity: count)
        for row in 0..<count {
            if isNull(row) {
                builder.appendNull()
            } else {
                withRaw(row) { builder.append(raw: ArrayBytes($0, element: element).raw(0)) }
            }
        }
        return builder.finish()
    }
}
