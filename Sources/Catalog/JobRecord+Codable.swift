/// Encodes and decodes the records of long-running jobs for the control log, the cluster's shared log of decisions.
///
/// All kinds of job are stored in the format of one kind, the release (a deployed change of the pipeline's SQL). So an
/// erasure of records or a partial replay is written with the fields of a release, and is recognised by its state and
/// its fields when it is read. This file hides that format from all other code.
extension JobRecord: Codable {
    private struct Stored: Codable {
        var number: Int
        var state: String
        var source: String
        var digest: String = ""
        var members: [Release.Member]
        var rules: [Release.Rule] = []
        var additions: [String] = []
        var isAutomatic: Bool
        var keep: Int64 = 0
        var isKept: Bool = false
        var staged: Release.Act
        var switched: Release.Act?
        var note: String?
        var erasure: ErasureRecord.Work?
        var feature: Feature?

        struct Feature: Codable {
            var kind: String
            var state: FeatureRecord.State
        }
    }

    private enum Key: CodingKey { case state }

    package init(from decoder: any Decoder) throws {
        let state: String = try decoder.container(keyedBy: Key.self).decode(String.self, forKey: .state)
        if Release.State(rawValue: state) != nil {
            let release = try Release(from: decoder)
            // Both a release and a replay can have the state `discarded`. They differ in that each relation that a
            // release rebuilds has an old version.
            let isReplay: Bool =
                release.state == .discarded && !release.members.isEmpty
                && release.members.allSatisfy { $0.change == .rebuilt && $0.old == nil }
            guard isReplay else {
                self = .release(release)
                return
            }
        }
        let stored = try Stored(from: decoder)
        var head = Head(number: stored.number, source: stored.source, begun: stored.staged)
        head.done = stored.switched
        head.note = stored.note
        if let feature: Stored.Feature = stored.feature {
            self = .feature(FeatureRecord(head, kind: feature.kind, state: feature.state))
        } else if let own = ReplayRecord.State(rawValue: state) {
            var replay = ReplayRecord(head, views: stored.members.compactMap(\.new))
            replay.state = own
            self = .replay(replay)
        } else {
            self = .erasure(ErasureRecord(head, work: stored.erasure))
        }
        guard self.state == state else {
            throw DecodingError.dataCorrupted(
                .init(codingPath: decoder.codingPath, debugDescription: "the state \"\(state)\" of a job is not known"))
        }
    }

    package func encode(to encoder: any Encoder) throws {
        if let release { return try release.encode(to: encoder) }
        try Stored(
            number: head.number, state: state, source: head.source, members: members, isAutomatic: replay != nil,
            staged: head.begun, switched: head.done, note: head.note, erasure: erasure?.work,
            feature: feature.map { Stored.Feature(kind: $0.kind, state: $0.state) }
        ).encode(to: encoder)
    }
}
