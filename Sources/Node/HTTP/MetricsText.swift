internal import Commands

/// Builds the answer of `/metrics`, in Prometheus's text format 0.0.4.
struct MetricsText {
    private(set) var text = ""

    /// - Parameter samples: each value with its labels, such as `a="1",b="2"`. A metric without samples is left out.
    mutating func family(
        _ name: String, _ type: String, _ help: String, _ samples: [(labels: String, value: String)]
    ) {
        guard !samples.isEmpty else { return }
        begin(name, type, help)
        for (labels, value) in samples {
            text += "dataprism_\(name)\(labels.isEmpty ? "" : "{\(labels)}") \(value)\n"
        }
    }

    mutating func gauge(_ name: String, _ help: String, _ value: some CustomStringConvertible) {
        family(name, "gauge", help, [("", "\(value)")])
    }

    mutating func histograms(_ name: String, _ help: String, _ samples: [(labels: String, value: TimeHistogram)]) {
        guard !samples.isEmpty else { return }
        begin(name, "histogram", help)
        for (labels, histogram) in samples {
            let (separator, plain) = labels.isEmpty ? ("", "") : (",", "{\(labels)}")
            for (bound, count) in histogram.cumulated {
                text += "dataprism_\(name)_bucket{\(labels)\(separator)le=\"\(bound)\"} \(count)\n"
            }
            text += "dataprism_\(name)_sum\(plain) \(histogram.seconds)\n"
            text += "dataprism_\(name)_count\(plain) \(histogram.count)\n"
        }
    }

    private mutating func begin(_ name: String, _ type: String, _ help: String) {
        text += "# HELP dataprism_\(name) \(help)\n# TYPE dataprism_\(name) \(type)\n"
    }

    /// The label `name="value"`. Characters that some reader might take for a line end are escaped, so that different
    /// names stay different.
    static func label(_ name: String, _ value: String) -> String {
        let escaped = value.replacingScalars { scalar in
            switch scalar {
            case "\n": "\\n"
            case "\\", "\"": "\\\(scalar)"
            default: TableText.isUnprintable(scalar) ? "\\" + TableText.escape(scalar) : nil
            }
        }
        return "\(name)=\"\(escaped)\""
    }
}

/// Counts durations in buckets that suit short look-ups as well as long queries.
struct TimeHistogram: Sendable {
    private static let bounds = [0.001, 0.005, 0.025, 0.1, 0.5, 2.5, 10, 60]

    private var buckets = [Int](repeating: 0, count: bounds.count)
    private(set) var count = 0
    private(set) var seconds = 0.0

    mutating func record(_ duration: Duration) {
        let time = duration / .seconds(1)
        count += 1
        seconds += time
        if let bucket = Self.bounds.firstIndex(where: { time <= $0 }) { buckets[bucket] += 1 }
    }

    /// How many durations are below each bound.
    var cumulated: [(bound: String, count: Int)] {
        var sum = 0
        var all = zip(Self.bounds, buckets).map { bound, count in
            sum += count
            return ("\(bound)", sum)
        }
        all.append(("+Inf", count))
        return all
    }
}
