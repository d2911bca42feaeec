/// The state of aggregates that need all rows of a group, such as string_agg, array_agg, mode and percentiles. It keeps
/// each group's rows in an ordered multiset, and computes the result from them.
///
/// Rows are ordered by the sort keys, and then by the arguments. Rows that are equal in all of these are
/// interchangeable. With DISTINCT, rows with equal arguments count once. If equal values have different *encodings*,
/// such as 1.0 and 1.00, the smallest encoding is used. A group is identified by its *slot*, a small integer.
final class OrderedState: RowsState {
    private let call: AggregateCall
    private let argumentCount: Int
    /// For `mode`: finds the most frequent value. It cannot be used once a value has come in several encodings, which
    /// sets `hasDuplicates`.
    private let heaviest: BestEntries
    private var hasDuplicates: Bool = false

    init(_ call: AggregateCall, inputTypes: [DataType]) {
        self.call = call
        argumentCount = call.arguments.count
        let keys: [SortKey] = call.orderBy ?? []
        // A row has the arguments, then the sort keys.
        let order: [SortKey] = keys.enumerated().map { index, key in
            SortKey(column: call.arguments.count + index, descending: key.descending, nullsFirst: key.nullsFirst)
        }
        let types: [DataType] = (call.arguments + keys.map(\.column)).map { inputTypes[$0] }
        let ordered = OrderedRows(types: types, order: order, whole: 0..<argumentCount)
        heaviest = BestEntries(ordered.lists) { $0.value > $1.value }
        super.init(ordered)
    }

    private var rows: RowStore { ordered.store }
    override var byteCount: Int { super.byteCount + heaviest.byteCount }

    // MARK: results

    /// The rows of a slot in order, and how often each counts.
    private func elements(_ slot: Int32) -> [(row: Int32, weight: Int64)] {
        var elements: [(row: Int32, weight: Int64)] = []
        ordered.lists.forEach(slot) { entry in
            let (row, weight) = (entry.row, entry.value)
            guard weight > 0 else { return true }
            if call.isDistinct {
                if let last = elements.last, isEqual(last.row, row) { return true }
                elements.append((row, 1))
            } else {
                elements.append((row, weight))
            }
            return true
        }
        return elements
    }

    private func isEqual(_ a: Int32, _ b: Int32) -> Bool {
        (0..<argumentCount).allSatisfy { rows.compare(column: $0, a, b) == 0 }
    }

    override func results(_ slots: UnsafeBufferPointer<Int32>, _ failures: inout [RowError]) -> Column {
        switch call.function {
        case .firstValue, .lastValue, .mode: return picked(slots)
        case .percentileDisc: return discretePercentiles(slots)
        case .percentileCont: return continuousPercentiles(slots, &failures)
        case _ where !OutputChunker.admits(bytes(of: slots), of: "an aggregate"):
            return Column(nulls: slots.count, of: call.type)
        case .stringAgg: return joinedTexts(slots)
        default:
            var numbers: [Int32] = []
            var ends: [Int] = []
            for slot in slots {
                for (row, weight) in elements(slot) {
                    numbers.append(contentsOf: repeatElement(row, count: Int(weight)))
                }
                ends.append(numbers.count)
            }
            let columns = numbers.withUnsafeBufferPointer { numbers in
                (0..<argumentCount).map { rows.gather(column: $0, numbers) }
            }
            if let plugin: any PluginAggregate = call.key.flatMap(PluginRegistry.entry)?.body as? any PluginAggregate {
                return plugin.results(of: columns, ends: ends, &failures)
            }
            return CollectionAggregates.results(call, columns, ends, &failures)
        }
    }

    /// Estimates the size of results that contain all rows of their groups.
    private func bytes(of slots: UnsafeBufferPointer<Int32>) -> Int {
        var sum: Double = 0
        for slot in slots {
            ordered.lists.forEach(slot) { entry in
                sum += Double(call.isDistinct ? 1 : max(entry.value, 0)) * Double(4 + rows.textBytes(of: entry.row))
                return true
            }
        }
        return Int(min(sum, 0x1p60))
    }

    /// Returns the one row that the aggregate picks from each group, if there is such a row.
    private func picked(_ slots: UnsafeBufferPointer<Int32>) -> Column {
        gather(
            slots.map { slot in
                guard case let count = ordered.count(of: slot), count > 0 else { return nil }
                return call.function == .mode
                    ? mode(slot) : ordered.lists[slot, call.function == .firstValue ? 0 : count - 1].row
            })
    }

    /// The most frequent value. If there are several, the first in order.
    private func mode(_ slot: Int32) -> Int32? {
        guard hasDuplicates else { return heaviest.best(in: 0..<ordered.count(of: slot), of: slot)?.row }
        var best: (row: Int32, count: Int64)?
        var current: (row: Int32, count: Int64)?
        ordered.lists.forEach(slot) { entry in
            if let value = current, isEqual(value.row, entry.row) {
                current = (value.row, value.count + entry.value)
            } else {
                current = (entry.row, entry.value)
            }
            if let value = current, value.count > best?.count ?? 0 { best = value }
            return true
        }
        return best?.row
    }

    override func update(
        _ slots: UnsafeBufferPointer<Int32>, _ columns: [Column], _ weights: UnsafeBufferPointer<Int64>?
    ) {
        guard call.function == .mode, !hasDuplicates, rows.types[0].hasSeveralEncodings else {
            return super.update(slots, columns, weights)
        }
        for (var entry, slot) in zip(ordered.store(columns, count: slots.count, weights: weights), slots) {
            entry.row = ordered.add(entry, to: slot)
            let position: Int = ordered.lists.search(slot) { ordered.compare($0, entry) < 0 }
            ordered.lists.forEach(slot, max(position - 1, 0)..<position + 2) { other in
                if other.row != entry.row, isEqual(other.row, entry.row) { hasDuplicates = true }
                return true
            }
        }
        ordered.tidy()
    }

    private func joinedTexts(_ slots: UnsafeBufferPointer<Int32>) -> Column {
        let builder = ColumnBuilder(type: call.type, capacity: slots.count)
        var text: [UInt8] = []
        for slot in slots {
            let elements = elements(slot)
            guard !elements.isEmpty else {
                builder.appendNull()
                continue
            }
            text.removeAll(keepingCapacity: true)
            let numbers = elements.map(\.row)
            let values = numbers.withUnsafeBufferPointer { rows.gather(column: 0, $0) }
            let delimiters = numbers.withUnsafeBufferPointer { rows.gather(column: 1, $0) }
            for (index, element) in elements.enumerated() {
                for copy in 0..<element.weight {
                    if index > 0 || copy > 0, !delimiters.isNull(index) {
                        Kernels.withBytes(delimiters, index) { text.append(contentsOf: $0) }
                    }
                    Kernels.withBytes(values, index) { text.append(contentsOf: $0) }
                }
            }
            text.withUnsafeBufferPointer { builder.append(utf8: $0) }
        }
        return builder.finish()
    }

    // MARK: percentiles

    /// The row at a position, counted from 0 with repetitions.
    private func row(at position: Int64, _ slot: Int32) -> Int32? {
        ordered.lists.entry(of: slot, atWeight: position)?.row
    }

    private func weight(of slot: Int32) -> Int64 { ordered.lists.sum(of: slot, before: ordered.count(of: slot)) }

    private func discretePercentiles(_ slots: UnsafeBufferPointer<Int32>) -> Column {
        let fractions = call.fractions ?? []
        var picked: [Int32?] = []
        for slot in slots {
            let count: Int64 = weight(of: slot)
            for fraction in fractions {
                picked.append(
                    fraction.flatMap { row(at: max(Int64((Double(count) * $0).rounded(.up)), 1) - 1, slot) })
            }
        }
        let values = gather(picked)
        return call.type == values.type ? values : arrays(slots, values)
    }

    private func continuousPercentiles(_ slots: UnsafeBufferPointer<Int32>, _ failures: inout [RowError]) -> Column {
        let fractions = call.fractions ?? []
        var (lower, upper): ([Int32?], [Int32?]) = ([], [])
        var shares: [Double] = []
        for slot in slots {
            let count: Int64 = weight(of: slot)
            for fraction in fractions {
                let place = (fraction ?? 0) * Double(count - 1)
                let isThere = fraction != nil && count > 0
                lower.append(isThere ? row(at: Int64(place.rounded(.down)), slot) : nil)
                upper.append(isThere ? row(at: Int64(place.rounded(.up)), slot) : nil)
                shares.append(place - place.rounded(.down))
            }
        }
        let (low, high) = (gather(lower), gather(upper))
        let builder = ColumnBuilder(type: low.type, capacity: shares.count)
        for row in shares.indices {
            let value = Self.between(low.datum(at: row), high.datum(at: row), shares[row])
            if value == nil {
                let slot = row / max(fractions.count, 1)
                if failures.last?.row != slot {
                    failures.append(RowError(row: slot, code: .datetimeFieldOverflow, message: "interval out of range"))
                }
            }
            builder.append(value ?? .null)
        }
        let values = builder.finish()
        return call.type == values.type ? values : arrays(slots, values)
    }

    /// Interpolates between two values. Returns nil if an interval in the computation is out of range.
    private static func between(_ low: Datum, _ high: Datum, _ share: Double) -> Datum? {
        switch (low, high) {
        case (.double(let a), .double(let b)): return .double(a == b ? a : a + (b - a) * share)
        case (.interval(let a), .interval(let b)):
            if RowOrder.compare(a, b) == 0 { return low }
            guard let difference = b.subtracting(a), let part = TimeFunctions.scaled(difference, by: share) else {
                return nil
            }
            return a.adding(part).map { .interval($0) }
        default: return .null
        }
    }

    /// An array with the percentiles of each slot. NULL if there are no rows.
    private func arrays(_ slots: UnsafeBufferPointer<Int32>, _ values: Column) -> Column {
        let width = call.fractions?.count ?? 0
        let ends = slots.indices.map { ($0 + 1) * width }
        return CollectionAggregates.arrays(call.type, values, ends) { ordered.count(of: slots[$0]) == 0 }
    }
}
