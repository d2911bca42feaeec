/// The error for a failed read or write of a file in an Iceberg table, or in the archive (the Parquet files with a
/// table's old records). Its ``Kind`` tells the caller whether another try makes sense.
package struct LakeError: Error, CustomStringConvertible {
    package enum Kind: Sendable {
        /// Another try may work.
        case passing
        case missing
        /// The error lasts until somebody removes its cause.
        case lasting
        /// Another writer may have been first.
        case conflict
    }

    package var kind: Kind
    package var description: String

    package init(_ kind: Kind, _ message: String) { (self.kind, description) = (kind, message) }

    package init(_ error: any Error) { self = error as? LakeError ?? LakeError(.passing, "\(error)") }

    /// Puts the name of a file before the errors of `work`.
    package static func naming<Value>(_ file: String, _ work: () throws -> Value) throws -> Value {
        do { return try work() } catch { throw LakeError(LakeError(error).kind, "\(file): \(error)") }
    }
}
