internal import Actors
internal import Cluster
internal import Dataflow
internal import FoundationEssentials
package import Log

/// Encodes and decodes the records by which nodes coordinate: the decisions in the control log, the records of epochs
/// (the numbered steps of the pipeline), and the coordinator's heartbeats. Decisions and epochs are JSON with sorted
/// keys: `{"version":1,"kind":"deploy","body":{…}}`.
///
/// During an upgrade, nodes with different versions of Dataprism read the same records. So the decoder reports a record
/// that this build does not understand in full, instead of silently ignoring its new fields. In this file, a release is
/// a version of Dataprism.
package enum ControlCodec {
    private static let version = 1

    /// The kinds of records. All belong to the control topic except `epoch`, which belongs to the epochs' topic.
    package enum Kind: String, Codable, CaseIterable {
        case deploy, drop, suspend, resume, snapshot, trim
        case crash = "trap"
        case access, phases, state
        case found, join, admit, leave, remove, lead, assign, place, drain, moveLead, rebalance, plan, moved
        case epoch
    }

    private struct Header: Codable {
        var version: Int
        var kind: String
    }

    private struct Envelope<Body: Codable>: Codable {
        var version: Int
        var kind: String
        var body: Body
    }

    package static func encode(_ record: ControlRecord) throws(CoordinationError) -> [UInt8] {
        switch record {
        case .change(let body):
            // Earlier builds stop at a `deploy` that they cannot read. They would pass over a new kind.
            try encode(Envelope(version: body.wire, kind: Kind.deploy.rawValue, body: body))
        case .suspend(let body): try encode(Envelope(version: version, kind: Kind.suspend.rawValue, body: body))
        case .resume(let body): try encode(Envelope(version: version, kind: Kind.resume.rawValue, body: body))
        case .snapshot(let body): try encode(Envelope(version: version, kind: Kind.snapshot.rawValue, body: body))
        case .trim(let body): try encode(Envelope(version: version, kind: Kind.trim.rawValue, body: body))
        case .crash(let body): try encode(Envelope(version: version, kind: Kind.crash.rawValue, body: body))
        case .access(let body):
            try encode(Envelope(version: body.wire, kind: Kind.access.rawValue, body: body))
        case .phases(let body):
            try encode(Envelope(version: WireVersions.safeDefaults, kind: Kind.phases.rawValue, body: body))
        case .cluster(let record): try encode(record)
        case .state(let body):
            // The first release of Dataprism would ignore the list of suspended views, so a state with that list has at
            // least version 2.
            try encode(
                Envelope(
                    version: max(body.wire ?? 1, body.suspended == nil ? 1 : 2), kind: Kind.state.rawValue, body: body))
        }
    }

    private static func encode(_ record: ClusterRecord) throws(CoordinationError) -> [UInt8] {
        switch record {
        case .found(let body) where body.vnodes != nil:
            // An earlier build would ignore the vnodes in a `found` record. It stops at a `drop` that it cannot read,
            // so the record is stored under that kind.
            try encode(Envelope(version: WireVersions.nodeStreams, kind: Kind.drop.rawValue, body: body))
        case .found(let body): try encode(Envelope(version: version, kind: Kind.found.rawValue, body: body))
        case .join(let body): try encode(Envelope(version: version, kind: Kind.join.rawValue, body: body))
        case .admit(let body): try encode(Envelope(version: version, kind: Kind.admit.rawValue, body: body))
        case .leave(let body): try encode(Envelope(version: version, kind: Kind.leave.rawValue, body: body))
        case .remove(let body): try encode(Envelope(version: version, kind: Kind.remove.rawValue, body: body))
        case .lead(let body): try encode(Envelope(version: version, kind: Kind.lead.rawValue, body: body))
        case .assign(let body): try encode(Envelope(version: version, kind: Kind.assign.rawValue, body: body))
        case .place(let body): try encode(Envelope(version: version, kind: Kind.place.rawValue, body: body))
        case .drain(let body): try encode(Envelope(version: version, kind: Kind.drain.rawValue, body: body))
        case .moveLead(let body): try encode(Envelope(version: version, kind: Kind.moveLead.rawValue, body: body))
        case .rebalance(let body): try encode(Envelope(version: version, kind: Kind.rebalance.rawValue, body: body))
        case .plan(let body): try encode(Envelope(version: version, kind: Kind.plan.rawValue, body: body))
        case .moved(let body): try encode(Envelope(version: version, kind: Kind.moved.rawValue, body: body))
        }
    }

    /// A record of the next version that decides nothing. Tests of upgrades use it to see that other builds skip it.
    package static func encodeHint(_ text: String) throws(CoordinationError) -> [UInt8] {
        try encode(Envelope(version: WireVersions.current.highest + 1, kind: "hint", body: ["text": text]))
    }

    /// Decodes a record. It is `unknown` if this build does not understand it in full, because a later release added
    /// its kind, version or content.
    ///
    /// A later release may add only fields to a ``ClusterRecord`` that decide nothing. So the record is folded without
    /// them. In a change of the catalog, every field affects the rows of views.
    package static func decode(_ bytes: [UInt8]) -> ControlEntry {
        if let entry: ControlEntry = StateChunks.entry(bytes) { return entry }
        let data = Data(bytes)
        let header: Header
        do {
            header = try decoder.decode(Header.self, from: data)
        } catch {
            return .malformed("\(error)")
        }
        let unknown = ControlEntry.unknown(kind: header.kind, version: header.version)
        do {
            switch Kind(rawValue: header.kind) {
            case .deploy where header.version < WireVersions.operations:
                return try earlier(EarlierDeploy.self, header, bytes) ?? unknown
            case .drop where header.version < WireVersions.operations:
                return try earlier(EarlierDrop.self, header, bytes) ?? unknown
            default: break
            }
            guard header.version <= WireVersions.current.highest, let record = try record(header, data) else {
                return unknown
            }
            let again = try encode(record)
            if again == bytes || JSONKeys(bytes).isCovered(by: JSONKeys(again)) { return .record(record) }
            return if case .cluster(let record) = record { .extended(record) } else { unknown }
        } catch {
            return unknown
        }
    }

    /// Decodes a change in an earlier format. Returns nil if the record has a field that this build does not know.
    private static func earlier<Body: EarlierChange>(_: Body.Type, _ header: Header, _ bytes: [UInt8]) throws
        -> ControlEntry?
    {
        let envelope = try decoder.decode(Envelope<Body>.self, from: Data(bytes))
        guard JSONKeys(bytes).isCovered(by: JSONKeys(try encode(envelope))) else { return nil }
        var change: ControlRecord.Change = envelope.body.change
        change.wire = header.version
        return .record(.change(change))
    }

    /// Decodes the body of a record. Returns nil for an unknown kind.
    private static func record(_ header: Header, _ data: Data) throws -> ControlRecord? {
        switch Kind(rawValue: header.kind) {
        case .deploy:
            var change: ControlRecord.Change = try body(data)
            change.wire = header.version
            return .change(change)
        case .drop where header.version == WireVersions.nodeStreams: return .cluster(.found(try body(data)))
        case .suspend: return .suspend(try body(data))
        case .resume: return .resume(try body(data))
        case .snapshot: return .snapshot(try body(data))
        case .trim: return .trim(try body(data))
        case .crash: return .crash(try body(data))
        case .access: return .access(try body(data))
        case .phases: return .phases(try body(data))
        case .found: return .cluster(.found(try body(data)))
        case .join: return .cluster(.join(try body(data)))
        case .admit: return .cluster(.admit(try body(data)))
        case .leave: return .cluster(.leave(try body(data)))
        case .remove: return .cluster(.remove(try body(data)))
        case .lead: return .cluster(.lead(try body(data)))
        case .assign: return .cluster(.assign(try body(data)))
        case .place: return .cluster(.place(try body(data)))
        case .drain: return .cluster(.drain(try body(data)))
        case .moveLead: return .cluster(.moveLead(try body(data)))
        case .rebalance: return .cluster(.rebalance(try body(data)))
        case .plan: return .cluster(.plan(try body(data)))
        case .moved: return .cluster(.moved(try body(data)))
        case .state: return .state(try body(data))
        // Epochs have a topic of their own.
        case .drop, .epoch, nil: return nil
        }
    }

    private static func body<Body: Codable>(_ data: Data) throws -> Body {
        try decoder.decode(Envelope<Body>.self, from: data).body
    }

    package static func encode(_ record: EpochRecord) throws(CoordinationError) -> [UInt8] {
        try encode(Envelope(version: version, kind: Kind.epoch.rawValue, body: record))
    }

    /// Decodes an epoch's record. Returns nil for a record of another kind.
    ///
    /// - Throws: if only a later release can read the epoch. If this build skipped it, another epoch would get its
    ///   number.
    package static func decodeEpoch(_ bytes: [UInt8]) throws(CoordinationError) -> EpochRecord? {
        let data = Data(bytes)
        do {
            guard try decoder.decode(Header.self, from: data).kind == Kind.epoch.rawValue else { return nil }
        } catch {
            return nil
        }
        do {
            let envelope = try decoder.decode(Envelope<EpochRecord>.self, from: data)
            if envelope.version == version { return envelope.body }
        } catch {
            throw CoordinationError(.log, "this build cannot read the newest epochs (\(error)): \(laterRelease)")
        }
        throw CoordinationError(.log, "this build cannot read the newest epochs: \(laterRelease)")
    }

    /// The advice for the user when this build cannot read a record that it needs.
    static let laterRelease = "run the release that wrote them, or a later one"

    /// Returns the advice for the user when this build cannot read some relations. `gap` says what the build lacks.
    package static func remedy(for gap: String) -> String {
        (gap.contains("connector") ? "give it the connector's plug-in with --plugins, or " : "") + laterRelease
    }

    /// A heartbeat of the coordinator of a term, in a topic of its own.
    package static func encodeHeartbeat(term: Term) -> [UInt8] { Array("{\"term\":\(term)}".utf8) }

    /// Returns the term of a heartbeat, or nil if the record is not a heartbeat.
    package static func decodeHeartbeat(_ bytes: [UInt8]) -> Term? {
        struct Heartbeat: Codable { var term: Term }
        do {
            return try decoder.decode(Heartbeat.self, from: Data(bytes)).term
        } catch {
            return nil
        }
    }

    /// Encodes a request for a heartbeat from the coordinator of a term. It goes into the heartbeats' topic.
    package static func encodeQuestion(term: Term) -> [UInt8] { Array("{\"asked\":\(term)}".utf8) }

    /// Returns the term that a question asks about, or nil if the record is not a question.
    package static func decodeQuestion(_ bytes: [UInt8]) -> Term? {
        struct Question: Codable { var asked: Term }
        do {
            return try decoder.decode(Question.self, from: Data(bytes)).asked
        } catch {
            return nil
        }
    }

    private static func encode<Body>(_ envelope: Envelope<Body>) throws(CoordinationError) -> [UInt8] {
        try encodeValue(envelope)
    }

    package static func encodeValue(_ value: some Encodable) throws(CoordinationError) -> [UInt8] {
        let encoder = JSONEncoder()
        encoder.outputFormatting = [.sortedKeys, .withoutEscapingSlashes]
        encoder.nonConformingFloatEncodingStrategy = .convertToString(
            positiveInfinity: "Infinity", negativeInfinity: "-Infinity", nan: "NaN")
        do {
            return Array(try encoder.encode(value))
        } catch EncodingError.invalidValue(_, let context) where context.codingPath.isEmpty {
            // Every value can be written as JSON, so the encoder has failed because the nesting is too deep.
            throw tooDeep
        } catch {
            throw CoordinationError(.refused, "the record cannot be encoded: \(error)")
        }
    }

    package static func decodeValue<Value: Decodable>(_ bytes: [UInt8]) throws(CoordinationError) -> Value {
        do {
            return try decoder.decode(Value.self, from: Data(bytes))
        } catch {
            throw CoordinationError(.log, "a record cannot be read: \(error)")
        }
    }

    private static var decoder: JSONDecoder {
        let decoder = JSONDecoder()
        decoder.nonConformingFloatDecodingStrategy = .convertFromString(
            positiveInfinity: "Infinity", negativeInfinity: "-Infinity", nan: "NaN")
        return decoder
    }
}
