/// Dataprism processes the log in steps, called *epochs*. With a large backlog, an epoch reads only up to a limit
/// (`wanted`) in some partitions (`limited`). But an append to several partitions is atomic, so an epoch must take all
/// of it or nothing. This file chooses the end offsets, the *cut*, accordingly. It is the default implementation, for
/// logs whose append times never decrease.
///
/// All records of an atomic append share one append time. So for any *t*, "all records with an append time below *t*"
/// is a cut that splits no append. The code takes the largest *t* that keeps every limited partition within its limit.
/// If a single append exceeds the limits, that cut would make no progress, so the cut comes right after that append.
extension EventLog {
    package func cut(
        _ wanted: [TopicPartition: Int64], after previous: [TopicPartition: Int64], ends: [TopicPartition: Int64],
        limited: Set<TopicPartition>
    ) async throws(LogError) -> [TopicPartition: Int64] {
        var time = Int64.max
        for partition in limited.sorted() {
            time = min(time, try await appendTime(partition, at: wanted[partition] ?? 0))
        }
        guard time < .max else { return wanted }
        let cut = try await self.cut(below: time, previous, ends)
        if cut.contains(where: { $0.value > previous[$0.key] ?? 0 }) { return cut }
        // Either the first records of the limited partitions share one append time, or there are more of them than the
        // limits allow.
        var first = Int64.max
        for (partition, end) in ends.sorted(by: { $0.key < $1.key }) where end > previous[partition] ?? 0 {
            first = min(first, try await appendTime(partition, at: previous[partition] ?? 0))
        }
        guard first < .max else { return wanted }
        return try await self.cut(below: first + 1, previous, ends)
    }

    private func cut(
        below time: Int64, _ previous: [TopicPartition: Int64], _ ends: [TopicPartition: Int64]
    ) async throws(LogError) -> [TopicPartition: Int64] {
        var next: [TopicPartition: Int64] = [:]
        for (partition, end) in ends.sorted(by: { $0.key < $1.key }) {
            let known = previous[partition] ?? 0
            next[partition] = end > known ? max(known, min(end, try await offset(partition, atOrAfter: time))) : known
        }
        return next
    }

    private func appendTime(_ partition: TopicPartition, at offset: Int64) async throws(LogError) -> Int64 {
        try await read(partition, from: offset, bytesMax: 1).first?.appendTime ?? .max
    }
}
