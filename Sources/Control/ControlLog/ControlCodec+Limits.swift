// Checks the size and the nesting of a record before it is appended to the control log, the list of all decisions of
// the cluster. A huge script or a deeply nested SQL expression could make a record that cannot be read back. Every node
// must read the control log to start, so one such record would keep all nodes from starting.

extension ControlCodec {
    /// The maximum size of a record in bytes. A change goes to other nodes as one argument of a call, which may have 64
    /// MB.
    package static let bytesMax: Int = 48 << 20
    /// The deepest nesting of a record. JSON and calls may have 512 levels, and the difference is left for the
    /// compacted states and calls that will wrap the same plan.
    package static let depthMax: Int = 504

    static let tooDeep: CoordinationError = CoordinationError(
        .refused,
        "an expression is nested too deeply to be stored: it may have about \(depthMax / 3 - 8) levels of operators and calls. "
            + "Compute a part of it in a materialized view, or use a function with many arguments, such as concat()")

    /// Encodes a record that every node will be able to read.
    package static func encode(checking record: ControlRecord) throws(CoordinationError) -> [UInt8] {
        if case .change(let change) = record, change.operations.count > ControlRecord.Change.operationsMax {
            throw CoordinationError(
                .refused,
                "the change has \(change.operations.count) steps, and the limit is \(ControlRecord.Change.operationsMax): send fewer statements at once"
            )
        }
        let bytes: [UInt8] = try encode(record)
        guard bytes.count <= bytesMax else {
            throw CoordinationError(
                .refused,
                "the change takes \(bytes.count) bytes, and the limit is \(bytesMax): send fewer statements at once")
        }
        guard depth(of: bytes) <= depthMax else { throw tooDeep }
        guard case .record = decode(bytes) else {
            throw CoordinationError(
                .refused, "the change is not stored, because it could not be read back; please report this fault")
        }
        return bytes
    }

    /// Returns the deepest nesting of arrays and objects in a JSON text.
    private static func depth(of text: [UInt8]) -> Int {
        var (depth, most): (Int, Int) = (0, 0)
        var (isQuoted, isEscaped): (Bool, Bool) = (false, false)
        for byte in text {
            switch byte {
            case _ where isEscaped: isEscaped = false
            case UInt8(ascii: "\\"): isEscaped = true
            case UInt8(ascii: "\""): isQuoted.toggle()
            case _ where isQuoted: break
            case UInt8(ascii: "["), UInt8(ascii: "{"):
                depth += 1
                most = max(most, depth)
            case UInt8(ascii: "]"), UInt8(ascii: "}"): depth -= 1
            default: break
            }
        }
        return most
    }
}
