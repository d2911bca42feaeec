internal import Actors
internal import Cluster
internal import Dataflow
internal import Log

/// What nodes send each other about copies of shards, on the path of requests for rows.
///
/// It is the byte ``mark``, the length of a head as four bytes with the lowest first, the head in CBOR, and a body.
enum CopyMessage {
    /// Asks only for an answer.
    case ping
    /// The next entries of a node's ``CopyOutbox``. The answer is a ``Receipt``.
    case entries(Origin, [CopyEntry], last: Int64)
    /// A ``ShardRequest`` for the member with this place in the generation. The copy must have the entries up to that number.
    case read(place: Int, needed: Int64, request: [UInt8])

    /// Whose shards are copied.
    struct Origin: Sendable, Codable {
        var generation: Generation
        var place: Int
        var workers: Range<Int>
    }

    /// How many more bytes the copy takes. nil if it has dropped its rows.
    struct Receipt {
        var room: Int?

        init(room: Int?) { self.room = room }

        init(_ bytes: [UInt8]) { room = Int(String(decoding: bytes, as: UTF8.self)) }

        var bytes: [UInt8] { room.map { Array(String($0).utf8) } ?? [] }
    }

    private enum Head: Codable {
        case ping
        case entries(Origin, [CopyEntry], deltaCounts: [Int], last: Int64)
        case read(place: Int, needed: Int64)
    }

    /// No CBOR begins with this byte, and no ``ProgramRequest``.
    private static let mark: UInt8 = 0xFE
    private static let headStart: Int = 5

    func encoded() throws(CoordinationError) -> [UInt8] {
        let head: Head =
            switch self {
            case .ping: .ping
            case .entries(let origin, let entries, let last):
                .entries(origin, entries, deltaCounts: entries.map(\.deltas.count), last: last)
            case .read(let place, let needed, _): .read(place: place, needed: needed)
            }
        var bytes: [UInt8]
        do { bytes = try CBOREncoder().encode(head) } catch {
            throw CoordinationError(.refused, "a message about copies cannot be written: \(error)")
        }
        bytes = [Self.mark] + withUnsafeBytes(of: UInt32(bytes.count).littleEndian) { Array($0) } + bytes
        switch self {
        case .ping: break
        case .entries(_, let entries, _):
            for delta in entries.lazy.flatMap(\.deltas) { DeltaCodec.encode(delta, to: &bytes) }
        case .read(_, _, let request): bytes += request
        }
        return bytes
    }

    /// nil if the bytes are another message.
    init?(_ bytes: [UInt8]) throws(CoordinationError) {
        guard bytes.first == Self.mark, bytes.count >= Self.headStart else { return nil }
        let length: UInt32 = bytes.withUnsafeBytes {
            UInt32(littleEndian: $0.loadUnaligned(fromByteOffset: 1, as: UInt32.self))
        }
        let head: ArraySlice<UInt8> = bytes.dropFirst(Self.headStart).prefix(Int(length))
        do {
            switch try CBORDecoder().decode(Head.self, from: Array(head)) {
            case .ping: self = .ping
            case .read(let place, let needed):
                self = .read(place: place, needed: needed, request: Array(bytes[head.endIndex...]))
            case .entries(let origin, var entries, let counts, let last):
                var deltas: ArraySlice<Delta> = try DeltaCodec.decodeAll(Array(bytes[head.endIndex...]))[...]
                for (place, count) in zip(entries.indices, counts) {
                    guard (0...deltas.count).contains(count) else { throw DeltaCodecError("rows are missing") }
                    entries[place].deltas = Array(deltas.prefix(count))
                    deltas.removeFirst(count)
                }
                self = .entries(origin, entries, last: last)
            }
        } catch {
            throw CoordinationError(.refused, "a message about copies cannot be read: \(error)")
        }
    }
}

extension ControlState {
    /// The node that keeps the copies of another one's shards: the next in the assignment, and in another zone if there is one.
    /// nil if there is no other node, or while nodes of an earlier release have work.
    func holderOfCopies(of node: NodeID, in assignment: Assignment) -> NodeID? {
        let nodes: [NodeID] = assignment.nodes
        let all: [NodeDescription] = nodes.compactMap { cluster.life($0.incarnation)?.description }
        guard all.count == nodes.count, all.allSatisfy({ $0.wire.highest >= WireVersions.safeDefaults }),
            let own: Int = nodes.firstIndex(of: node)
        else { return nil }
        let others: [Int] = (1..<nodes.count).map { (own + $0) % nodes.count }
        return (others.first { all[$0].zone != all[own].zone } ?? others.first).map { nodes[$0] }
    }
}
