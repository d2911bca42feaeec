internal import Actors
internal import Dataflow
internal import Foundation

/// The settings and the range of messages of a JetStream stream, as they were when the server was asked.
/// ``NATSConsumer`` uses them to notice lost messages, and fetches single messages through this type.
struct NATSStream {
    let name: String
    /// When the stream was created, in the server's spelling.
    let created: String
    let first: Int64
    let last: Int64
    /// `limits`, `interest` or `workqueue`. With the last two, an acknowledgement deletes a message.
    let retention: String
    /// Whether a newer message of a subject may have deleted older ones, because of the stream's limit on messages per
    /// subject.
    let replacesMessages: Bool
    /// Whether it deletes messages because of their age, number or size.
    let hasLimits: Bool
    /// The stream's subject if it has exactly one, and otherwise nil.
    let onlySubject: String?

    init(_ name: String, _ link: NATSLink) throws(ConnectorError) {
        guard let info: [UInt8] = try link.ask("STREAM.INFO.\(name)", absent: [NATSLink.noStream]) else {
            throw link.failure("there is no stream \"\(name)\": create it there", isMissing: true)
        }
        self.name = name
        created = FieldPath.text("created", in: info) ?? ""
        first = FieldPath.integer("state.first_seq", in: info) ?? 0
        last = FieldPath.integer("state.last_seq", in: info) ?? 0
        retention = FieldPath.text("config.retention", in: info) ?? ""
        let perSubject: Int64 = FieldPath.integer("config.max_msgs_per_subject", in: info) ?? 0
        let mayRollUp: Bool = FieldPath.text("config.allow_rollup_hdrs", in: info) == "true"
        let count: Int64 = FieldPath.integer("state.messages", in: info) ?? 0
        replacesMessages = perSubject > 0 && (mayRollUp || count >= perSubject)
        hasLimits = ["max_age", "max_msgs", "max_bytes"].contains {
            FieldPath.integer("config.\($0)", in: info) ?? 0 > 0
        }
        onlySubject =
            FieldPath.text("config.subjects.1", in: info) == nil ? FieldPath.text("config.subjects.0", in: info) : nil
    }

    /// Adds the first message of a subject in a range of sequences, without a consumer. Returns its sequence, or nil if
    /// there is none.
    func fetch(_ subject: String, after start: Int64, upTo end: Int64, _ link: NATSLink, into messages: BusMessages)
        throws(ConnectorError) -> Int64?
    {
        guard start < end,
            let answer: [UInt8] = try link.ask(
                "STREAM.MSG.GET.\(name)", "{\"seq\":\(start + 1),\"next_by_subj\":\(JSONFormat.quoted(subject))}",
                absent: [NATSLink.noMessage]),
            let sequence: Int64 = FieldPath.integer("message.seq", in: answer), sequence > start, sequence <= end
        else { return nil }
        func bytes(_ path: String) -> [UInt8] {
            FieldPath.text(path, in: answer).flatMap { Data(base64Encoded: $0) }.map { Array($0) } ?? []
        }
        // The first line is the protocol's version.
        for line in bytes("message.hdrs").split(whereSeparator: { $0 == 0x0D || $0 == 0x0A }).dropFirst() {
            guard let colon: Int = line.firstIndex(of: UInt8(ascii: ":")) else { continue }
            line[..<colon].withUnsafeBytes { name in
                line[(colon + 1)...].drop { $0 == 0x20 }.withUnsafeBytes { messages.header(name, $0) }
            }
        }
        let time: Int64? = Self.time(in: answer)
        Array((FieldPath.text("message.subject", in: answer) ?? "").utf8).withUnsafeBytes { route in
            bytes("message.data").withUnsafeBytes {
                messages.add(BusMessage(body: $0, route: route, time: time, sequence: sequence))
            }
        }
        return sequence
    }

    /// When a message was stored, in microseconds. nil if the stream no longer has it.
    func time(of sequence: Int64, _ link: NATSLink) throws(ConnectorError) -> Int64? {
        try link.ask("STREAM.MSG.GET.\(name)", "{\"seq\":\(sequence)}", absent: [NATSLink.noMessage]).flatMap(Self.time)
    }

    private static func time(in answer: [UInt8]) -> Int64? {
        // Digits beyond microseconds are cut off, as for messages that a consumer gets.
        let stamp: [Substring] = FieldPath.text("message.time", in: answer)?.dropLast().split(separator: ".") ?? []
        return OptionType.time(
            (stamp.prefix(1) + stamp.dropFirst().map { $0.prefix(6) }).joined(separator: "."))
    }
}
