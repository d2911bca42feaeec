// The types for the numbers of epochs, generations and terms. All three are 64-bit counters; `Serial` gives each its
// own type, so that the compiler refuses a mix-up.

/// The number of one processing step of the whole cluster. The step covers the records up to a fixed offset in each
/// partition.
package typealias Epoch = Serial<SerialKind.Epoch>
/// The number of one assignment of work to the cluster's workers. A new one begins when a node comes, goes or fails.
package typealias Generation = Serial<SerialKind.Generation>
/// The number of one period in which the same node coordinates the cluster, or the same writer commits the epochs.
package typealias Term = Serial<SerialKind.Term>

package enum SerialKind {
    package enum Epoch {}
    package enum Generation {}
    package enum Term {}
}

/// A number in a sequence, such as that of an epoch or a generation. `Kind` keeps the numbers of different sequences
/// from being mixed up. A serial is encoded and printed as its plain number.
package struct Serial<Kind>: Hashable, Sendable, Strideable, ExpressibleByIntegerLiteral {
    package let rawValue: Int64

    package init(_ rawValue: Int64) { self.rawValue = rawValue }
    package init(integerLiteral rawValue: Int64) { self.rawValue = rawValue }

    package static var min: Serial { Serial(Int64.min) }
    package static var max: Serial { Serial(Int64.max) }

    // Strideable's own comparisons would overflow at `min` and `max`.
    package static func == (first: Serial, second: Serial) -> Bool { first.rawValue == second.rawValue }
    package static func < (first: Serial, second: Serial) -> Bool { first.rawValue < second.rawValue }

    package func distance(to other: Serial) -> Int64 { other.rawValue - rawValue }
    package func advanced(by steps: Int64) -> Serial { Serial(rawValue + steps) }

    package static func + (serial: Serial, steps: Int64) -> Serial { serial.advanced(by: steps) }
    package static func - (serial: Serial, steps: Int64) -> Serial { serial.advanced(by: -steps) }
    package static func += (serial: inout Serial, steps: Int64) { serial = serial + steps }
}

extension Serial: Codable, CustomStringConvertible {
    package init(from decoder: any Decoder) throws { rawValue = try decoder.singleValueContainer().decode(Int64.self) }

    package func encode(to encoder: any Encoder) throws {
        var container: any SingleValueEncodingContainer = encoder.singleValueContainer()
        try container.encode(rawValue)
    }

    /// Parses a number. Returns nil if the text is not one.
    package init?(parsing text: some StringProtocol) {
        guard let number: Int64 = Int64(text) else { return nil }
        rawValue = number
    }

    package var description: String { "\(rawValue)" }
}
