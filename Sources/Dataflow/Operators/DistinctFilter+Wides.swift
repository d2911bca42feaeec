// `DistinctFilter` removes duplicates for aggregates such as `sum(DISTINCT x)`. This file has its part for values that
// are equal in SQL but differ in their bytes (their *encoding*), such as 1.0 and 1.00. `DISTINCT` must count such
// values once. That includes *wide* numerics, which have too many digits for the usual fixed-size ("narrow") form.

extension DistinctFilter {
    /// Like ``changes(_:filters:_:)``, for numerics of which some are wide. They are compared without trailing zeros,
    /// so that equal numbers are found equal whether they are wide or narrow.
    func changesOfWides(_ rows: Rows, filters: [Column?], _ body: (Int, Rows) -> Void) {
        let keys = DecimalScratch.scoped {
            rows.argument.withValues(as: Decimal.self) { values in
                let builder = ColumnBuilder(type: .numeric, capacity: values.count)
                for row in 0..<values.count {
                    if rows.argument.isNull(row) {
                        builder.appendNull()
                    } else {
                        builder.append(values[row].isWide ? values[row].normalized : values[row])
                    }
                }
                return builder.finish()
            }
        }
        let isWide = keys.withValues(as: Decimal.self) { $0.map(\.isWide) }
        for wanted in [false, true] {
            let picked = (0..<Int32(isWide.count)).filter { isWide[Int($0)] == wanted }
            if picked.isEmpty { continue }
            picked.withUnsafeBufferPointer { indices in
                let keys = keys.gather(indices)
                let slots = picked.map { rows.slots[Int($0)] }
                let weights = picked.map { rows.weights?[Int($0)] ?? 1 }
                slots.withUnsafeBufferPointer { slots in
                    weights.withUnsafeBufferPointer { weights in
                        let part = Rows(slots: slots, argument: rows.argument.gather(indices), weights: weights)
                        let filters = filters.map { $0?.gather(indices) }
                        guard wanted else { return changes(part, keys: keys, filters: filters, body) }
                        filterOfWides().changes(part, keys: keys.boxed(), filters: filters, body)
                    }
                }
            }
        }
    }
}

/// A value with several encodings, all of which a ``DistinctFilter`` keeps.
protocol DistinctValue: OrderedValue {
    /// Distinguishes this value from equal values, and stays valid without the value's column.
    var encoding: Self { get }
    /// The equal value that has this ``encoding``.
    func encoded(as encoding: Self) -> Self
}

extension Interval: DistinctValue {
    var encoding: Interval { self }

    func encoded(as encoding: Interval) -> Interval { encoding }
}

extension Decimal: DistinctValue {
    var encoding: Decimal { isWide ? Decimal(mantissa: 0, scale: Int32(fractionDigits)) : self }

    func encoded(as encoding: Decimal) -> Decimal {
        guard encoding.mantissa == 0, mantissa != 0 else { return encoding }
        return Decimal(WideDecimal(self).shortened(to: Int(encoding.scale), rounding: false)) ?? self
    }
}
