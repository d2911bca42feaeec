/// Some bad input records are detected before they are appended to the log, which is Dataprism's durable store of all
/// records. Such a record should still become a *dead letter* (a rejected record that users can query, with the reason)
/// at its own offset, like records that fail later, when the log is decoded. So it is appended in a wrapper that
/// carries the reason. This type writes that wrapper with `append`, and recognizes it again with `init`.
///
/// The wrapper is a zero byte, the reason, a zero byte, and the record as it came. No other record begins with a zero
/// byte, since text contains none.
package struct RefusedRecord {
    package let message: String
    package let text: UnsafeRawBufferPointer

    package init?(_ record: UnsafeRawBufferPointer) {
        guard let first = record.first, first == 0, let end = record.dropFirst().firstIndex(of: 0) else { return nil }
        message = String(decoding: record[1..<end], as: UTF8.self)
        text = UnsafeRawBufferPointer(rebasing: record[(end + 1)...])
    }

    package static func append(_ record: UnsafeRawBufferPointer, because message: String, to bytes: inout [UInt8]) {
        bytes.append(0)
        bytes.append(contentsOf: message.utf8)
        bytes.append(0)
        // A dead letter keeps no more than this.
        bytes.append(contentsOf: record.prefix(SourceDecoder.deadRecordBytesMax))
    }
}
