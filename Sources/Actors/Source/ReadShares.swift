/// Balances the reading of a topic among the workers (the threads that compute views). Each partition is normally read
/// by one worker, its *owner*. If a topic has few partitions or uneven ones, most workers would be idle. So for each
/// step of the pipeline, ``divide(_:vnodes:)`` gives some of the busy owners' records to helpers. A value of this type
/// says which workers read one partition, and how many records each takes. ``SharedRead`` does the reading.
package struct ReadShares: Equatable {
    /// The workers that read, with the partition's owner first. `records` has their counts in the same order.
    package private(set) var workers: [Int]
    package private(set) var records: [Int64]

    /// Fewer records are not worth another worker's read.
    package static let recordsMin: Int64 = 200

    /// Evens out a topic's records, so that each worker reads in proportion to its vnodes (the hash ranges of keys that
    /// it owns). All workers get the same result.
    ///
    /// - Parameter records: by partition.
    /// - Parameter vnodes: how many each worker has.
    /// - Returns: the partitions whose owners get help.
    package static func divide(_ records: [Int: Int64], vnodes: [Int]) -> [Int: ReadShares] {
        let perVNode = Double(records.values.reduce(0, +)) / Double(vnodes.reduce(0, +))
        let fair: [Int64] = vnodes.map { Int64(perVNode * Double($0)) }
        var room: [Int64] = fair
        for (partition, count) in records { room[partition % vnodes.count] -= count }
        // A small imbalance costs less than sharing would.
        guard room.indices.contains(where: { -room[$0] > fair[$0] / 4 }) else { return [:] }
        var divided: [Int: ReadShares] = [:]
        for (partition, count) in records.sorted(by: { ($1.value, $0.key) < ($0.value, $1.key) }) {
            let owner: Int = partition % vnodes.count
            var shares = ReadShares(workers: [owner], records: [count])
            for helper in room.indices {
                let given: Int64 = min(shares.records[0], -room[owner], room[helper])
                guard given >= max(recordsMin, fair[helper] / 16) else { continue }
                shares.workers.append(helper)
                shares.records.append(given)
                shares.records[0] -= given
                room[owner] += given
                room[helper] -= given
            }
            if shares.workers.count > 1 { divided[partition] = shares }
        }
        return divided
    }

    /// Cuts offsets into ranges of at most about `most` records, which the workers take in turn. Returns their limits.
    package func cut(_ offsets: Range<Int64>, most: Int64) -> [Int64] {
        let scale = Double(offsets.count) / Double(records.reduce(0, +))
        let rounds = Int(scale * Double(records.max() ?? 0) / Double(most)) + 1
        var before: Int64 = 0
        let starts: [Int64] = repeatElement(records, count: rounds).joined().map { count in
            defer { before += count }
            return min(offsets.lowerBound + Int64(scale * Double(before) / Double(rounds)), offsets.upperBound)
        }
        return starts + [offsets.upperBound]
    }
}
