/// Recognizes the prefix that Kafka serializers with a schema registry put before a message: a zero byte, and four
/// bytes with the schema's number. The JSON reader skips it, and other messages with it get an error that names the
/// likely cause.
package enum RegistryPrefix {
    private static let size = 5

    /// The message without the prefix, if JSON follows that. Otherwise the message as it is.
    package static func json(in message: UnsafeRawBufferPointer) -> UnsafeRawBufferPointer {
        guard message.count > size, message[0] == 0, message[size] == UInt8(ascii: "{") else { return message }
        return UnsafeRawBufferPointer(rebasing: message[size...])
    }

    /// Why a message that begins with a zero byte is no text of a format. nil if it begins otherwise.
    package static func refusal(of message: UnsafeRawBufferPointer, as format: @autoclosure () -> String) -> String? {
        guard message.first == 0 else { return nil }
        guard message.count >= size else { return "the record begins with a zero byte, so it is not \(format())" }
        let schema = message[1..<size].reduce(0) { $0 << 8 | Int($1) }
        return "the record has the prefix of a schema registry, with schema \(schema), and is not \(format()). "
            + "It may be Avro or Protobuf: send \(format()), or keep the bytes with format = 'raw'"
    }
}
