// When a user changes a GROUP BY view, for example by removing an aggregate, computing the new version from all records
// in the log could take long. This file lets the new version copy the groups of the old version instead. That works if
// the keys are the same, and `StateConversion` says how to get each new aggregate from the old aggregates.

extension AggregateOperator {
    /// Copies all groups of `former` into this operator. `sources` says, for each of this operator's calls, where its
    /// state comes from.
    func takeGroups(of former: AggregateOperator, _ sources: [StateConversion.CallSource]) throws(StateError) {
        for start in stride(from: 0, to: former.keys.slotEnd, by: Delta.rowsMax) {
            let scratch: Int = DecimalScratch.count
            defer { DecimalScratch.release(to: scratch) }
            let old: [Int32] = former.keys.liveSlots(in: start..<start + Int32(Delta.rowsMax))
            guard !old.isEmpty else { continue }
            var slots = [Int32](repeating: 0, count: old.count)
            keys.encoder.encode(old.withUnsafeBufferPointer { former.keys.decode($0) }, count: old.count, into: encoded)
            keys.findOrInsert(encoded, &slots)
            grow()
            pace.keep(.min)
            globalRowDue = false
            let counts: [Int64] = old.map(former.rowCount)
            for (slot, count) in zip(slots, counts) { groups[Int(slot)].count = count }
            for (own, other) in zip(shown, former.shown) { own.state.copy(old, of: other.state, into: slots) }
            for (call, source) in zip(calls, sources) {
                switch source {
                case .empty: break
                case .zeros: call.state?.add(Column.bigints(counts.map { _ in 0 }), weights: counts, to: slots)
                case .state(let index):
                    // A plain count(*) has no state of its own.
                    if let state: AggregateState = former.calls[index].state {
                        call.state?.copy(old, of: state, into: slots)
                        if call.state == nil { try take(former.results(of: index, old), as: call, into: slots) }
                    } else {
                        call.state?.add(nil, weights: counts, to: slots)
                    }
                case .result(let index): try take(former.results(of: index, old), as: call, into: slots)
                }
            }
            guard !listeners.isEmpty else { continue }
            let taken: Delta = rows(of: slots)
            for listener in listeners { listener(taken) }
        }
        for own in distincts {
            guard case .state(let index) = sources[own.calls[0]],
                let other: Distinct = former.distincts.first(where: { $0.calls.contains(index) })
            else { continue }
            for (target, table) in zip(own.filter.tables(of: keys), other.filter.tables(of: former.keys)) {
                try table.copyRows { list, rows throws(StateError) in try target.read(rows, list) }
            }
        }
    }

    private func results(of call: Int, _ slots: [Int32]) -> Column {
        var failures: [RowError] = []
        return slots.withUnsafeBufferPointer { calls[call].state?.results($0, &failures) ?? rowCounts($0) }
    }

    /// Lets a call begin with the results of a count, a sum or an extreme.
    private func take(_ results: Column, as call: Call, into all: [Int32]) throws(StateError) {
        let known: [Int32] = (0..<Int32(results.count)).filter { !results.isNull(Int($0)) }
        guard !known.isEmpty else { return }
        let slots: [Int32] = known.map { all[Int($0)] }
        let values: Column = known.withUnsafeBufferPointer { results.gather($0) }
        guard call.call.function == .count || values.type != inputTypes[call.columns[0]] else {
            return call.state?.add(values, weights: nil, to: slots) ?? ()
        }
        var numbers: [Int64] = []
        for row in 0..<values.count {
            guard let number = Int64(TextFormat.string(values.datum(at: row))) else {
                throw StateError("a sum is out of the range of bigint")
            }
            numbers.append(number)
        }
        guard call.call.function == .count else {
            return call.state?.add(Column.bigints(numbers), weights: nil, to: slots) ?? ()
        }
        call.state?.add(nil, weights: numbers, to: slots)
        for (slot, count) in zip(slots, numbers) where call.state == nil { groups[Int(slot)].count = count }
    }
}
