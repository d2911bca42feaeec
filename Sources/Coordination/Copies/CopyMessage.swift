internal import Actors
internal import Cluster
internal import Dataflow
internal import Log

/// Each node holds a part of every view's rows, its shards. So that queries go on when a node fails, each node keeps a
/// copy of its shards up to date on one other node. This file has the messages that update and read such a copy, and
/// the rule that chooses the node which holds it. The messages travel on the same path as requests for rows.
///
/// A message is the byte ``mark``, a byte for its kind, some little-endian numbers, and a body.
enum CopyMessage {
    /// Checks that the node answers.
    case ping
    /// The next entries of a node's ``CopyOutbox``. The answer is a ``Receipt``.
    case entries(Origin, CopyBatch)
    /// A ``ShardRequest`` for the copy of the member with the index `place`. The copy must have the entries up to
    /// `needed`.
    case read(place: Int, needed: Int64, request: [UInt8])

    /// Identifies the member whose shards are copied.
    struct Origin: Sendable {
        var generation: Generation
        var place: Int
        var workers: Range<Int>
    }

    /// The answer to new entries. `room` is how many more bytes the copy can take, or nil if it has dropped its rows.
    struct Receipt {
        var room: Int?

        init(room: Int?) { self.room = room }

        init(_ bytes: [UInt8]) { room = Int(String(decoding: bytes, as: UTF8.self)) }

        var bytes: [UInt8] { room.map { Array(String($0).utf8) } ?? [] }
    }

    private enum Kind: UInt8 { case ping, entries, read }

    /// The first byte of each message. Neither CBOR nor a ``ProgramRequest`` begins with this byte.
    private static let mark: UInt8 = 0xFE

    func encoded() -> [UInt8] {
        var bytes: [UInt8] = [Self.mark]
        switch self {
        case .ping: bytes.append(Kind.ping.rawValue)
        case .entries(let origin, let batch):
            bytes.append(Kind.entries.rawValue)
            bytes.append(little: origin.generation.rawValue)
            for number in [origin.place, origin.workers.lowerBound, origin.workers.count] {
                bytes.append(little: UInt32(number))
            }
            bytes.append(little: batch.previous ?? -1)
            bytes.append(little: batch.last)
            bytes += batch.bytes
        case .read(let place, let needed, let request):
            bytes.append(Kind.read.rawValue)
            bytes.append(little: UInt32(place))
            bytes.append(little: needed)
            bytes += request
        }
        return bytes
    }

    /// Decodes a message, or returns nil if the bytes are not about copies.
    init?(_ bytes: [UInt8]) throws(CoordinationError) {
        guard bytes.first == Self.mark else { return nil }
        var reader = ByteCursor<[UInt8], DeltaCodecError>(bytes, at: 1)
        func number() throws(DeltaCodecError) -> Int { Int(try reader.little(UInt32.self)) }
        do throws(DeltaCodecError) {
            switch Kind(rawValue: try reader.byte()) {
            case nil: throw DeltaCodecError("its kind is unknown")
            case .ping: self = .ping
            case .read:
                self = .read(
                    place: try number(), needed: try reader.little(), request: try reader.array(reader.remaining))
            case .entries:
                let generation = Generation(try reader.little())
                let place: Int = try number()
                let firstWorker: Int = try number()
                let workers: Range<Int> = try firstWorker..<firstWorker + number()
                let previous: Int64 = try reader.little()
                let batch = CopyBatch(
                    previous: previous < 0 ? nil : previous, last: try reader.little(),
                    bytes: try reader.array(reader.remaining))
                self = .entries(Origin(generation: generation, place: place, workers: workers), batch)
            }
        } catch {
            throw CoordinationError(.refused, "a message about copies cannot be read: \(error.message)")
        }
    }
}

extension ControlState {
    /// The node that keeps the copies of another one's shards: the next in the assignment, and in another zone if there
    /// is one. nil if there is no other node, or while nodes of an earlier release have work.
    func holderOfCopies(of node: NodeID, in assignment: Assignment) -> NodeID? {
        let nodes: [NodeID] = assignment.nodes
        let all: [NodeDescription] = nodes.compactMap { cluster.registration($0.incarnation)?.description }
        guard all.count == nodes.count, all.allSatisfy({ $0.wire.highest >= WireVersions.safeDefaults }),
            let own: Int = nodes.firstIndex(of: node)
        else { return nil }
        let others: [Int] = (1..<nodes.count).map { (own + $0) % nodes.count }
        return (others.first { all[$0].zone != all[own].zone } ?? others.first).map { nodes[$0] }
    }
}
