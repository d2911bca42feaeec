/// Computes how many epochs (numbered steps of the pipeline) and records were committed per second over the last five
/// seconds, for the status. ``Throughput`` records each commit here. Times are nanoseconds of a monotonic clock.
struct Meter: Sendable {
    private struct Sample {
        var second: Int64
        var epochs: Int64
        var records: Int64
    }

    /// How many seconds the rates cover.
    private static let window: Int64 = 5

    private var samples: [Sample] = []

    mutating func record(epochs: Int64, records: Int64, at now: Int64) {
        let second = now / 1_000_000_000
        if let last = samples.last, last.second == second {
            samples[samples.count - 1].epochs += epochs
            samples[samples.count - 1].records += records
        } else {
            samples.append(Sample(second: second, epochs: epochs, records: records))
            samples.removeAll { $0.second < second - Self.window }
        }
    }

    /// The rates over the last whole seconds.
    func rates(at now: Int64) -> (epochs: Double, records: Double) {
        let second = now / 1_000_000_000
        let whole = samples.filter { $0.second >= second - Self.window && $0.second < second }
        let epochs = whole.reduce(0) { $0 + $1.epochs }
        let records = whole.reduce(0) { $0 + $1.records }
        return (Double(epochs) / Double(Self.window), Double(records) / Double(Self.window))
    }
}
