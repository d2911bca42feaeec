/// Nets out a list of changes. Each change is a row with a weight, which is negative for a retraction. Afterwards each
/// row appears once, with the sum of its weights, and rows whose weights cancel disappear.
package enum Consolidation {
    /// Returns the net changes, in batches of at most ``Delta/rowsMax`` rows.
    package static func consolidate(_ deltas: [Delta], types: [DataType]) -> [Delta] {
        let table = KeyTable(encoder: KeyEncoder(types: types, equality: .exact))
        var weights = ContiguousArray<Int64>()
        let encoded = EncodedKeys()
        for delta in deltas where delta.count > 0 {
            table.encoder.encode(delta.columns, count: delta.count, into: encoded)
            var slots = [Int32](repeating: 0, count: delta.count)
            table.findOrInsert(encoded, &slots)
            while weights.count < Int(table.slotEnd) { weights.append(0) }
            for row in 0..<delta.count { weights[Int(slots[row])] += delta.weight(at: row) }
        }
        return batches(of: table.liveSlots().filter { weights[Int($0)] != 0 }, table) { weights[Int($0)] }
    }

    /// Up to this many rows are compared with each other directly, without a hash table.
    static var fewRows: Int { 8 }

    /// Consolidates at most ``fewRows`` rows, which it encodes into `encoded`.
    static func consolidate(few rows: Delta, _ types: [DataType], _ encoded: EncodedKeys) -> Delta {
        KeyEncoder(types: types, equality: .exact).encode(rows.columns, count: rows.count, into: encoded)
        var sums = SIMD8<Int64>()
        for row in 0..<rows.count { sums[encoded.firstRow(equalTo: row, of: encoded) ?? row] += rows.weight(at: row) }
        var net = Delta(columns: rows.columns, count: rows.count)
        if (0..<rows.count).contains(where: { sums[$0] != 0 && sums[$0] != 1 }) {
            net.weights = Column(type: .bigint, count: rows.count) { (out: UnsafeMutableBufferPointer<Int64>) in
                for row in 0..<rows.count { out[row] = sums[row] }
            }
        }
        return net.kept { sums[$0] != 0 }
    }

    /// The slots of a table of whole rows, as batches with weights.
    static func batches(
        of slots: [Int32], _ table: KeyTable, needed: Set<Int>? = nil, weight: (Int32) -> Int64
    ) -> [Delta] {
        var chunks: [Range<Int>] = []
        OutputChunker.forEach(of: slots.count, longest: table.encoder.stride == nil ? .max : 0) {
            table.length(of: slots[$0])
        } _: {
            chunks.append($0)
        }
        return chunks.map { chunk in
            let part = Array(slots[chunk])
            let columns = part.withUnsafeBufferPointer { table.decode($0, needed: needed) }
            guard part.contains(where: { weight($0) != 1 }) else { return Delta(columns: columns, count: part.count) }
            let weights = Column(type: .bigint, count: part.count) { (out: UnsafeMutableBufferPointer<Int64>) in
                for row in 0..<part.count { out[row] = weight(part[row]) }
            }
            return Delta(columns: columns, weights: weights, count: part.count)
        }
    }
}
