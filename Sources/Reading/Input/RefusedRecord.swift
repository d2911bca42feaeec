/// A record that was refused before it was appended, as the log holds it: a zero byte, the reason, a zero byte, the
/// record as it came.
///
/// It becomes a dead letter at its place. No other record begins with a zero byte, since text contains none.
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
