package import Actors
internal import Cluster
package import Dataflow
package import Log

/// A view's rows are spread over the workers of all nodes, in parts called shards. So the node that runs a query or a
/// sink must fetch rows from the others, and this file has the messages for that.
///
/// This request asks another node for a relation's rows at an epoch (a numbered step of the pipeline), or for the
/// changes that a sink has not written. It travels over a data connection, as CBOR. The answer is the bytes of batches
/// of rows (`DeltaCodec`), one after the other. ``FragmentRequest`` asks the node to run a part of the query first.
package struct RowsRequest: Sendable, Hashable, Codable {
    package var generation: Generation
    package var kind: ShardSet.Kind
    package var name: RelationID
    package var epoch: Epoch
    /// For a sink or a view: send the changes after this epoch.
    package var after: Epoch?
    /// The key of the only row that is wanted. An earlier version of Dataprism ignores it and sends all rows.
    package var key: Key?

    package struct Key: Sendable, Hashable, Codable {
        /// The only worker that can have the row.
        var worker: Int
        var types: [DataType]
        var values: [Datum]
    }

    package init(generation: Generation, kind: ShardSet.Kind, name: RelationID, epoch: Epoch, after: Epoch? = nil) {
        self.after = after
        self.generation = generation
        self.kind = kind
        self.name = name
        self.epoch = epoch
    }

    package func encoded() throws(CoordinationError) -> [UInt8] { try Self.encode(self, name) }

    fileprivate static func encode(_ request: some Encodable, _ name: RelationID) throws(CoordinationError) -> [UInt8] {
        do {
            return try CBOREncoder().encode(request)
        } catch {
            throw CoordinationError(.refused, "the rows of \"\(name.label)\" cannot be asked for: \(error)")
        }
    }

    package init(_ bytes: [UInt8]) throws(CoordinationError) {
        do {
            self = try CBORDecoder().decode(Self.self, from: bytes)
        } catch {
            throw CoordinationError(.refused, "the message asks for no rows: \(error)")
        }
    }
}

/// Asks another node to run a query's fragment on the rows in its shards. A node that does not fully understand the
/// fragment refuses the request, and is then asked for the plain rows.
package struct FragmentRequest: Sendable, Hashable, Codable {
    package var generation: Generation
    package var shards: ShardSet.Kind
    package var name: RelationID
    package var epoch: Epoch
    package var fragment: QueryFragment

    package init(generation: Generation, shards: ShardSet.Kind, name: RelationID, epoch: Epoch, fragment: QueryFragment)
    {
        self.generation = generation
        self.shards = shards
        self.name = name
        self.epoch = epoch
        self.fragment = fragment
    }

    package func encoded() throws(CoordinationError) -> [UInt8] { try RowsRequest.encode(self, name) }

    /// Decodes a request. Returns nil if the bytes are another message, or contain something that this build does not
    /// know.
    package init?(_ bytes: [UInt8]) {
        do {
            self = try CBORDecoder().decode(Self.self, from: bytes)
            // Decoding skips keys that a later release has added, so such keys show up as a difference in size.
            guard try encoded().count == bytes.count else { return nil }
        } catch {
            return nil
        }
        guard fragment.nodes.allSatisfy({ $0.missingFunction == nil }),
            fragment.nodes.flatMap(\.pluginKeys).allSatisfy({ PluginRegistry.entry(key: $0) != nil })
        else { return nil }
    }
}

/// The answer to a ``FragmentRequest``: either a byte 1 and the bytes of deltas, or a byte 0, the error's SQLSTATE and
/// its message.
package enum FragmentAnswer {
    package static func encode(_ answer: FragmentRows) -> [UInt8] {
        switch answer {
        case .success(let deltas):
            var bytes: [UInt8] = [1]
            for delta in deltas { DeltaCodec.encode(delta, to: &bytes) }
            return bytes
        case .failure(let error): return [0] + Array(error.code.text.utf8) + Array(error.message.utf8)
        }
    }

    package static func decode(_ bytes: [UInt8], from source: String) throws(CoordinationError) -> FragmentRows {
        guard let first = bytes.first, first <= 1, first == 1 || bytes.count >= 6 else {
            throw CoordinationError(.superseded, "the answer with rows of \(source) is of another kind")
        }
        if first == 0 {
            let code = String(decoding: bytes[1..<6], as: UTF8.self)
            return .failure(QueryError(code: SQLState(code), message: String(decoding: bytes[6...], as: UTF8.self)))
        }
        do throws(DeltaCodecError) {
            return .success(try DeltaCodec.decodeAll(Array(bytes[1...])))
        } catch {
            throw CoordinationError(.superseded, "rows of \(source): \(error)")
        }
    }
}
